import { useState } from "preact/hooks";
import { Readable } from "../inbox/readable.tsx";
import { Markdown } from "../markdown/markdown.tsx";
import {
  Badge,
  Failure,
  Json,
  Loaded,
  Time,
  count,
  duration,
  href,
  usd,
  useData,
} from "../ui/index.ts";
import type { Address } from "./address.ts";
import { download } from "./download.ts";
import type { FollowEvent, Progress } from "./use-conversation.ts";

type Of<Type> = Extract<FollowEvent, { type: Type }>;

interface Props {
  address: Address;
  events: readonly FollowEvent[];
  draft: string;
  progress: ReadonlyMap<string, Progress> | undefined;
}

/** A conversation in the order in which it has happened. */
export function Transcript({ address, events, draft, progress }: Props) {
  const all = <Type extends FollowEvent["type"]>(type: Type) =>
    events.filter((one): one is Of<Type> => one.type === type);
  const [starts, replies] = [all("turn-start"), all("reply")];
  const answers = new Map(all("answer").map((one) => [one.id, one]));
  const feedback = new Map(all("feedback").map((one) => [one.turn, one]));
  const redone = new Set(starts.map(({ regenerates }) => regenerates));
  const running = starts.length > 0 && starts.at(-1)!.turn !== all("turn-end").at(-1)?.turn;
  const settled = new Set([...all("tool-result"), ...all("question")].map(({ call }) => call.id));
  const shown = (event: FollowEvent) => {
    if (event.type === "message") return <Message message={event} />;
    if (event.type === "report" && event.jobs) return <Waking jobs={event.jobs} />;
    // Skip a report without text: it only relays a background job's question, which follows as an event of its own.
    if (event.type === "report" && event.text)
      return (
        <p class="agents-turn muted">
          {event.assistant} reports: {event.text}
        </p>
      );
    if (event.type === "turn-start" && event.speaker)
      return <p class="muted">{event.speaker} answers</p>;
    if (event.type === "handoff")
      return (
        <p class="muted">
          {event.from} hands the conversation to {event.to}
        </p>
      );
    if (event.type === "rewind")
      return (
        <p class="muted">A message was edited or regenerated, and what followed it is left out</p>
      );
    if (event.type === "tool-result") return <ToolResult result={event} />;
    if (event.type === "question")
      return <Question address={address} question={event} answer={answers.get(event.id)} />;
    if (event.type === "reply")
      return (
        <>
          {event.text && <Markdown text={event.text} />}
          {event.toolCalls.map(
            ({ id, name, input }) =>
              !settled.has(id) && (
                <OpenCall key={id} name={name} input={input} progress={progress?.get(id)} />
              ),
          )}
        </>
      );
    if (event.type !== "turn-end") return null;
    const models = replies.filter(({ turn }) => turn === event.turn).map(({ model }) => model);
    return (
      <>
        <TurnEnd address={address} end={event} models={models} redone={redone.has(event.turn)} />
        <Feedback feedback={feedback.get(event.turn)} />
      </>
    );
  };
  return (
    <>
      {events.map((event) => (
        <div key={event.position} class="assistants-event">
          {shown(event)}
        </div>
      ))}
      {running && <Markdown text={draft || "…"} />}
    </>
  );
}

function Message({ message: { text, attachments } }: { message: Of<"message"> }) {
  return (
    <p class="agents-turn agents-own">
      <span class="sr-only">User: </span>
      {text}
      {attachments?.map((file, at) => (
        <Attached key={at} file={file} />
      ))}
    </p>
  );
}

/** A user's file. One at another address is only named, because loading it would tell that host who reads it. */
function Attached({ file }: { file: NonNullable<Of<"message">["attachments"]>[number] }) {
  const { mediaType, name = mediaType, url, data } = file;
  if (typeof data !== "string") return <span class="assistants-attachment">Attachment: {url}</span>;
  const save = () =>
    download(
      name,
      Uint8Array.from(atob(data), (one) => one.codePointAt(0)!),
    );
  return (
    <span class="assistants-attachment">
      {mediaType.startsWith("image/") && (
        <img src={`data:${mediaType};base64,${data}`} alt={name} />
      )}
      <button onClick={save}>Download {name}</button>
    </span>
  );
}

function Waking({ jobs }: { jobs: readonly string[] }) {
  const more = jobs.length > 5 ? ` and ${count(jobs.length - 5)} more` : "";
  return <p class="muted">{`The assistant is woken by ${jobs.slice(0, 5).join(", ")}${more}`}</p>;
}

interface OpenCallProps {
  name: string;
  input: unknown;
  progress: Progress | undefined;
}

function OpenCall({ name, input, progress }: OpenCallProps) {
  return (
    <>
      <details>
        <summary>
          Tool {name}, {progress ? "running" : "no result"}
          {progress?.from && ` in ${progress.from.join(" → ")}`}
        </summary>
        <Json label={`Input of ${name}`} value={input} />
      </details>
      {progress && <Readable label={`Progress of ${name}`} value={progress.value ?? null} />}
    </>
  );
}

function Feedback({ feedback }: { feedback: Of<"feedback"> | undefined }) {
  if (!feedback?.rating) return null;
  const { rating, comment } = feedback;
  return (
    <p>
      <Badge tone={rating === "up" ? "good" : "bad"}>{`rated ${rating}`}</Badge>{" "}
      <bdi>{comment}</bdi>
    </p>
  );
}

function ToolResult({ result: { call, output, failed, ms } }: { result: Of<"tool-result"> }) {
  return (
    <details>
      <summary>
        Tool {call.name}, {duration(ms)} {failed && <Badge>failed</Badge>}
      </summary>
      <p class="muted">Input</p>
      <Json label={`Input of ${call.name}`} value={call.input} />
      <p class="muted">Result</p>
      <Json label={`Result of ${call.name}`} value={output} />
    </details>
  );
}

interface QuestionProps {
  address: Address;
  question: Of<"question">;
  answer: Of<"answer"> | undefined;
}

/** Shows a question, with a link to the inbox. Answering happens there, because the inbox knows the question's claims and assignees. */
function Question({ address, question: { id, call, from, outputSchema }, answer }: QuestionProps) {
  const { name, id: conversation, user, tenant } = address;
  const isCheck = call.id === id;
  const ofCall = outputSchema
    ? `The user is asked to answer ${call.name}`
    : `May the tool ${call.name}${from ? ` of ${from}` : ""} run?`;
  const title = isCheck ? "May this text pass?" : ofCall;
  const accepted = outputSchema ? "answered" : "approved";
  // Build the inbox filter. A question from an assistant that was called as a tool belongs to that assistant's own conversation.
  const filter = from ? { from } : { from: name, conversation, user, tenant };
  return (
    <article class="card stack question" data-state={answer ? "closed" : "open"} aria-label={title}>
      <div class="row spread">
        <strong>{title}</strong>
        <Badge>
          {answer ? (answer.ended ?? (answer.approved ? accepted : "rejected")) : "waiting"}
        </Badge>
      </div>
      {(call.input ?? null) !== null && (
        <Readable label={`Input of ${call.name}`} value={call.input} />
      )}
      {answer ? (
        <p class="muted">
          Closed {answer.by && `by ${answer.by} `}
          <Time at={answer.at} />
          {answer.reason && `: ${answer.reason}`}
        </p>
      ) : (
        <p>
          <a href={href(["questions"], filter)}>
            {outputSchema ? "Decline" : "Answer"} in the inbox
          </a>
        </p>
      )}
    </article>
  );
}

interface EndProps {
  address: Address;
  end: Of<"turn-end">;
  models: readonly string[];
  redone: boolean;
}

function TurnEnd({ address, end, models, redone }: EndProps) {
  const [open, setOpen] = useState(false);
  const figures = [
    ...new Set(models.filter(Boolean)),
    `${count(end.inputTokens)} tokens in, ${count(end.outputTokens)} out`,
    usd(end.costUsd, end.unpriced),
    duration(end.ms),
  ];
  return (
    <>
      <Failure error={end.error} />
      {end.leftOut && (
        <p class="muted">
          The model has not read all of:{" "}
          {end.leftOut
            .map(
              (one) =>
                `${one.count} × ${one.name ?? one.what} (${one.why === "size" ? "too long" : "refused"})`,
            )
            .join(", ")}
        </p>
      )}
      <details class="muted" onToggle={(event) => setOpen(event.currentTarget.open)}>
        <summary>
          {end.status !== "completed" && <Badge>{end.status}</Badge>}{" "}
          {end.blocked && <Badge tone="warn">blocked</Badge>} {redone && <Badge>regenerated</Badge>}{" "}
          {figures.join(" · ")} · Prompts
        </summary>
        {open && <Prompts address={address} turn={end.turn} />}
      </details>
    </>
  );
}

function Prompts({ address, turn }: { address: Address; turn: string }) {
  return (
    <Loaded of={useData("assistants/calls", { ...address, turn })}>
      {(calls) =>
        calls.length === 0 ? (
          <p>
            The log has no model call of this turn. Serve the assistant with
            PLEXUS_LLM_CALLS=content to keep its prompts for a day.
          </p>
        ) : (
          <ol>
            {calls.map(({ id, model, outcome, costUsd, unpriced, ms }, at) => (
              <li key={id}>
                <a href={href(["models", id])}>Prompt of call {at + 1}</a>
                {["", model ?? "–", outcome, usd(costUsd, unpriced), duration(ms)].join(" · ")}
              </li>
            ))}
          </ol>
        )
      }
    </Loaded>
  );
}
