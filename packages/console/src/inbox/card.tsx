import { useState } from "preact/hooks";
import { isRecord } from "../form/shape.ts";
import { chatLink } from "../assistants/address.ts";
import { SchemaForm } from "../form/schema-form.tsx";
import {
  Action,
  Badge,
  Failure,
  Time,
  call,
  href,
  notify,
  refresh,
  session,
  type Output,
  type Problem,
} from "../ui/index.ts";
import { LaterEvents } from "./later-events.tsx";
import { Readable } from "./readable.tsx";

export type Question = Output<"questions/list">["questions"][number];

interface Props {
  question: Question;
  onAnswered: (question: Question) => void;
}

export function whyLink({ graph, thread, task }: Question): string | undefined {
  const id = thread ?? task;
  return id && href(["why", id], { graph });
}

/** A question, with all that a person can do about it. */
export function QuestionCard({ question, onAnswered }: Props) {
  const {
    id,
    kind,
    text,
    value,
    from,
    graph,
    thread,
    conversation,
    user,
    tenant,
    state,
    askedAt,
    expiresAt,
    claim,
    to,
    reminders,
    verdict,
    by,
    answer,
  } = question;
  const open = state === "open";
  const why = whyLink(question);
  const tool = kind === "tool" && (value as { tool: string; input: unknown; held?: string });
  const title = !tool
    ? text
    : tool.held
      ? `May this ${tool.held} pass?`
      : `May the tool ${tool.tool} run?`;
  const details = tool
    ? tool.input
    : isRecord(value)
      ? Object.fromEntries(Object.entries(value).filter(([, one]) => one !== text))
      : value;
  return (
    <article class="card stack question" data-state={state} aria-label={title}>
      <div>
        <div class="row spread">
          <h2 id={`question-${id}`} tabIndex={-1}>
            {title}
          </h2>
          <Badge tone={claim && "info"}>
            {claim ? `claimed by ${claim.by}` : open ? "waiting" : verdict}
          </Badge>
        </div>
        <p class="muted">
          Asked <Time at={askedAt} /> by{" "}
          {graph ? <a href={href(["runs", graph, thread!])}>{from}</a> : from}
          {conversation && (
            <>
              {" · "}
              <a href={chatLink({ name: question.assistant!, id: conversation, user, tenant })}>
                conversation {conversation}
              </a>
            </>
          )}
          {user && ` · customer ${user}`}
          {conversation && tenant && ` · tenant ${tenant}`}
          {to.length > 0 && ` · for ${to.join(", ")}`}
          {reminders > 0 && ` · reminded ${reminders}×`}
          {expiresAt && (
            <>
              {" "}
              · expires <Time at={expiresAt} />
            </>
          )}
          {open && why && (
            <>
              {" "}
              · <a href={why}>Why?</a>
            </>
          )}
        </p>
      </div>
      {details !== text && !(tool && details === undefined) && (
        <Readable value={details} label="Question" />
      )}
      {question.laterEvents && <LaterEvents {...question.laterEvents} />}
      {open && tool && (
        <p class="muted">
          {tool.held
            ? "If you refuse, the user will read your reason."
            : "If you refuse, the model reads your reason, and may tell it to the user."}
        </p>
      )}

      {open ? (
        <Answering question={question} onAnswered={onAnswered} />
      ) : (
        <div class="question-end stack">
          <strong>
            {verdict.replace(/^./, (letter) => letter.toUpperCase())}
            {by && ` by ${by}`}, <Time at={question.closedAt} />
          </strong>
          {answer !== undefined && (verdict === state || isRecord(answer)) && (
            <Readable value={answer} label="Answer" />
          )}
          {why && (
            <div class="row">
              <a class="button primary" href={why}>
                Why? See what led to this
              </a>
            </div>
          )}
        </div>
      )}
    </article>
  );
}

function Answering({
  question: { id, schema, choices, claim, to, problem: refusal },
  onAnswered,
}: Props) {
  const [form, setForm] = useState(choices.length === 0);
  const [people, setPeople] = useState(to.join(", "));
  const [error, setError] = useState<Problem>();
  const [busy, setBusy] = useState(false);
  const { person = "", canWrite } = session.value ?? {};
  const mine = claim ? claim.by === person : to.length === 0 || to.includes(person);
  const send = async (sending: Promise<Question>) => {
    setBusy(true);
    setError(undefined);
    try {
      onAnswered(await sending);
      notify("Your answer is recorded.");
      document.getElementById(`question-${id}`)?.focus({ preventScroll: true });
    } catch (thrown) {
      const problem = thrown as Problem;
      // If another person answered first, this card is about to disappear, so show the error as a toast.
      if (problem.code === "CONFLICT") notify(problem.message);
      else setError(problem);
    }
    setBusy(false);
    refresh();
  };
  return (
    <div class="question-end stack">
      {form && (
        <SchemaForm
          schema={JSON.stringify(schema) === "{}" ? { type: "string" } : schema}
          label="Answer"
          submit="Send answer"
          disabled={!canWrite || !mine || busy}
          onSubmit={(answer) => void send(call("questions/answer", { id, answer }))}
        />
      )}
      <Failure error={error} />
      {refusal && !error && <p class="notice warn">The last answer was not taken: {refusal}</p>}
      <div class="row spread">
        <div class="row">
          {!form &&
            choices.map((label, choice) => (
              <Action
                key={choice}
                look={label === "Approve" ? "primary" : undefined}
                disabled={!mine || busy}
                run={() => send(call("questions/choose", { id, choice }))}
              >
                {label}
              </Action>
            ))}
          {choices.length > 0 &&
            isRecord(schema) &&
            ("properties" in schema || "anyOf" in schema) && (
              <button class="quiet" onClick={() => setForm(!form)}>
                {form ? "Short answer" : "Answer in detail"}
              </button>
            )}
        </div>
        <div class="row">
          <Action
            confirm={!mine && `This question is with ${claim?.by ?? to.join(", ")}. Take it over?`}
            run={() =>
              call(claim && mine ? "questions/release" : "questions/claim", { id, force: !mine })
            }
          >
            {mine ? (claim ? "Release" : "Claim") : "Take over"}
          </Action>
          <Action
            confirm={
              <label class="field">
                People, with commas between them (none: all)
                <input value={people} onInput={(event) => setPeople(event.currentTarget.value)} />
              </label>
            }
            run={() =>
              call("questions/delegate", { id, to: people.split(",").filter((one) => one.trim()) })
            }
          >
            Delegate
          </Action>
          {!mine && (
            <Action done="Webhooks tell of it again." run={() => call("questions/remind", { id })}>
              Remind
            </Action>
          )}
        </div>
      </div>
      {canWrite && mine && !claim && (
        <small class="muted">
          You can answer at once. Claim reserves the question for you; Delegate hands it to others.
        </small>
      )}
    </div>
  );
}
