import { Time, count as counted, href, type Output } from "../ui/index.ts";
import { Readable } from "./readable.tsx";

type Props = NonNullable<Output<"questions/list">["questions"][number]["laterEvents"]>;

/** The events that have followed the one behind a question, so that nobody approves a stale one. */
export function LaterEvents({ topic, count, events, problem }: Props) {
  if (count === undefined)
    return <p class="notice warn">It is not known whether its key has later events. {problem}</p>;
  if (count === 0) return <p class="muted">Its key has no later events on {topic}.</p>;
  const number = `${problem ? "at least " : ""}${counted(count)}`;
  return (
    <section class="stack question-later">
      <p class="notice warn">
        <strong>
          This may be out of date: its key has {number} later event{count === 1 ? "" : "s"}.
        </strong>{" "}
        {events && events.length < count && `The last ${events.length} can be shown. `}
        {problem}
      </p>
      {events === undefined && (
        <p class="muted">The content is hidden, because this role may not read {topic}.</p>
      )}
      {events?.map(({ id, sequence, storedAt, value }) => (
        <div key={sequence} class="question-part">
          <p class="muted">
            <a href={href(["why", `${topic}#${sequence}`])} title={id}>
              Event {sequence}
            </a>{" "}
            · <Time at={storedAt} />
          </p>
          {value === undefined ? (
            <p>This event is too large to show here, or cannot be decoded.</p>
          ) : (
            <Readable value={value} label={`Event ${sequence}`} />
          )}
        </div>
      ))}
    </section>
  );
}
