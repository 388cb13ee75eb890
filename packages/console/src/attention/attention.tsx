import { QuestionCards } from "../inbox/questions.tsx";
import { Badge, Card, Command, Empty, Failure, Page, count, useData } from "../ui/index.ts";
import { SLOW_MS, useConcerns } from "./concerns.tsx";

export function Attention() {
  const asked = useData("questions/list", { limit: 3 });
  const { questions: rows, reading = false } = asked.data ?? {};
  const storage = useData("attention/storage", {}, SLOW_MS);
  const concerns = useConcerns(
    { ...asked, data: rows && { rows, total: rows.length, reading } },
    storage,
  );
  const partial = concerns.filter((one) => one.reading && !one.error);
  const fine = concerns.filter(({ total, error }) => total === 0 && !error);
  const unknown = concerns.filter(({ error }) => error);
  return (
    <Page
      title="Needs attention"
      about="What waits and why, and what will not mend itself."
      command="plexus inbox"
    >
      {[...Map.groupBy(unknown, ({ error }) => error!.message)].map(([message, some]) => (
        <Failure
          key={message}
          error={{
            message: `${message} Not checked: ${some.map(({ title }) => title.toLowerCase()).join(", ")}.`,
          }}
        />
      ))}
      <QuestionCards questions={asked.data?.questions ?? []} />
      {asked.data?.next && <a href="#/questions">More questions wait in the inbox</a>}
      {concerns.map(
        ({ title, total = 0, advice, command, more, list }) =>
          total > 0 &&
          list && (
            <Card
              key={title}
              title={
                <>
                  {title} <Badge tone="bad">{count(total)}</Badge>
                </>
              }
              actions={command && <Command text={command} />}
            >
              <p class="muted">
                {advice} {more && <a href={more}>See all</a>}
              </p>
              {list}
            </Card>
          ),
      )}
      {fine.length === concerns.length && (
        <Empty title="Nothing needs you now">
          Questions and failures appear here as they happen.{" "}
          <a href="#/agents">See the agents at work, or try one.</a>
        </Empty>
      )}
      {partial.length > 0 && (
        <p class="notice info reading">
          Older records are still being checked for:{" "}
          {partial.map(({ title }) => title.toLowerCase()).join(", ")}…
        </p>
      )}
      {concerns.some((one) => one.total === undefined && !one.error && !one.reading) && (
        <p class="loading">Checking…</p>
      )}
      {storage.data?.state === "fine" && <p class="muted">{storage.data.detail}</p>}
      <ul class="attention-fine row muted" aria-label="In order">
        {fine.map(({ title }) => (
          <li key={title}>No {title.toLowerCase()}</li>
        ))}
      </ul>
    </Page>
  );
}
