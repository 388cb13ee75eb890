import { useState } from "preact/hooks";
import {
  Badge,
  Card,
  Loaded,
  Page,
  go,
  href,
  param,
  shellWord,
  useData,
  type Output,
} from "../ui/index.ts";
import { Fact } from "./fact.tsx";
import { Missing, RequestTree } from "./request.tsx";

type Part = Output<"traces/why">["parts"][number];

/** Whether a part is raw record data, which is shown in a column beside the explanation. */
const isRecord = ({ part }: Part) => ["causes", "inputs", "steps"].includes(part);

export function AskWhy() {
  const [id, setId] = useState("");
  const ask = (event: Event) => {
    event.preventDefault();
    go(href(["why", id.trim()]));
  };
  return (
    <Page
      title="Explain a decision"
      about="Inputs, models' answers, votes, and who approved."
      command="plexus why <id>"
    >
      <form class="filters row" onSubmit={ask}>
        <label class="field grow">
          A task's id or key, an event's id, or a run's thread
          <input required value={id} onInput={(event) => setId(event.currentTarget.value)} />
        </label>
        <button class="primary">Explain</button>
      </form>
    </Page>
  );
}

export function Why({ id }: { id: string }) {
  const named = param("graph");
  const data = useData("traces/why", { id, graph: named }, 5_000);
  const { choices = [] } = (data.error?.details ?? {}) as { choices?: string[] };
  return (
    <Page
      title={`Why ${id}?`}
      about={data.data?.subject}
      command={`plexus why ${shellWord(id)}${named ? ` --graph ${shellWord(named)}` : ""}`}
    >
      <Loaded of={data}>
        {({ state, task, graph, thread, trace, request, parts, missing }) => (
          <>
            <div class="row">
              <Badge>{state}</Badge>
              {graph && (
                <a class="button" href={href(["runs", graph, thread!])}>
                  Open the run
                </a>
              )}
              {task && (
                <a class="button" href={href(["tasks", task])}>
                  Open the task
                </a>
              )}
              {trace && (
                <a class="button" href={href(["traces", trace])}>
                  Open the trace
                </a>
              )}
            </div>
            {request && (request.steps.length > 1 || parts.length === 0) && (
              <RequestTree request={request} />
            )}
            <div class={parts.length > 0 ? "why" : undefined}>
              <div class="stack">{parts.filter((one) => !isRecord(one)).map(card)}</div>
              <div class="stack">
                {parts.filter(isRecord).map(card)}
                <Missing lines={missing} />
              </div>
            </div>
          </>
        )}
      </Loaded>
      <div class="row">
        {choices.map((choice) => (
          <a key={choice} class="button mono" href={href(["why", choice])}>
            {choice}
          </a>
        ))}
      </div>
    </Page>
  );
}

function card({ part, title, facts }: Part) {
  return (
    <Card key={part} title={title}>
      <ul>
        {facts.map((fact, at) => (
          <Fact
            key={at}
            {...fact}
            shown={part === "inputs" && JSON.stringify(fact.value ?? 0).length < 200}
          />
        ))}
      </ul>
    </Card>
  );
}
