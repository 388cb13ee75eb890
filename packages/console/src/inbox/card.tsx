import { useState } from "preact/hooks";
import { isRecord } from "../form/shape.ts";
import { chatLink } from "../assistants/address.ts";
import { ToolRuns } from "../assistants/tool-runs.tsx";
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
  useData,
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

interface Call {
  readonly tool: string;
  readonly input: unknown;
  readonly held?: string;
  readonly answeredBy?: "user";
}

/** The call that a question is about. Each question of a conversation has one. */
function callOf({ kind, conversation, value }: Question): Call | undefined {
  return kind === "tool" || conversation !== undefined ? (value as Call) : undefined;
}

function titleOf({ tool, held, answeredBy }: Call): string {
  if (answeredBy) return `The user is asked to answer ${tool}`;
  return held ? `May this ${held} pass?` : `May the tool ${tool} run?`;
}

/** The calls of a question's conversation that were approved or went to the same tool, on any branch. */
function EarlierRuns({ question, tool }: { question: Question; tool: string }) {
  const { assistant, conversation, user, tenant } = question;
  const address = { name: assistant!, id: conversation!, user, tenant };
  const { data, error } = useData("assistants/activity", { ...address, tool }, 0);
  if (error) return <p class="notice warn">Its earlier calls are not known. {error.message}</p>;
  if (!data) return <p class="muted">Looking for earlier calls…</p>;
  return <ToolRuns title="Already done in this conversation" runs={data.runs} />;
}

/** A question, with all that a person can do about it. */
export function QuestionCard({ question, onAnswered }: Props) {
  const {
    id,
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
  const tool = callOf(question);
  const title = tool ? titleOf(tool) : text;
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
      {open && conversation && !tool!.answeredBy && (
        <EarlierRuns question={question} tool={tool!.tool} />
      )}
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

function Answering({ question, onAnswered }: Props) {
  const { id, schema, choices, claim, to, problem: refusal } = question;
  const takesReason = callOf(question) !== undefined && choices.length > 0;
  const [reason, setReason] = useState("");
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
      {takesReason && (
        <label class="field">
          Reason, if you reject
          <input value={reason} onInput={(event) => setReason(event.currentTarget.value)} />
        </label>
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
                run={() => send(call("questions/choose", { id, choice, reason }))}
              >
                {label}
              </Action>
            ))}
          {choices.length > 0 &&
            !takesReason &&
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
