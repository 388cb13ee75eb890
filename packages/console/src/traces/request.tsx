import { Badge, Card, Table, Time, duration, href, usd, type Output } from "../ui/index.ts";
import { plural } from "../agents/figures.tsx";
import { Fact } from "./fact.tsx";
import { StopCascade } from "./cascades.tsx";

type Request = NonNullable<Output<"traces/why">["request"]>;
type Step = Request["steps"][number];

const MAX_INDENT = 12;
const LINE = 120;

/** The tree of one event and all that it has caused. */
export function RequestTree({ request }: { request: Request }) {
  const { tasks, events, modelCalls, ms, costUsd, unpriced, isPartial, steps, folded } = request;
  const first = steps[0]?.kind === "event" ? steps[0].id : undefined;
  return (
    <Card title="Causes and consequences">
      <p class="row spread">
        <span class="muted">
          {plural(events, "event")}, {plural(tasks, "task")} and {plural(modelCalls, "model call")}{" "}
          in {duration(ms)}
        </span>
        {modelCalls > 0 && (
          <strong>
            {isPartial && costUsd > 0 && "at least "}
            {usd(costUsd, unpriced)}
          </strong>
        )}
      </p>
      <ol class="request" aria-label="Steps of the request">
        {steps.map((step, at) => (
          <StepRow key={step.id ?? at} step={step} />
        ))}
      </ol>
      {folded.length > 0 && (
        <Table
          label="All tasks, by capability"
          rows={folded}
          columns={[
            {
              title: "Capability",
              cell: ({ name, example }) =>
                example ? <a href={href(["why", example])}>{name}</a> : name,
            },
            { title: "Tasks", cell: ({ states }) => states },
            { title: "Model calls", number: true, cell: (row) => row.modelCalls },
            { title: "Cost", number: true, cell: (row) => usd(row.costUsd, row.unpriced) },
          ]}
        />
      )}
      {first && (
        <div class="row">
          <StopCascade id={first} />
        </div>
      )}
    </Card>
  );
}

function StepRow({ step }: { step: Step }) {
  const { kind, id, name, state, at, depth, notes, input, facts, group = [] } = step;
  const page = kind === "task" && state !== "expired" ? "tasks" : "why";
  const line = step.repeatsInput ? undefined : JSON.stringify(input);
  return (
    <li aria-current={step.isAsked} style={{ "--depth": Math.min(depth, MAX_INDENT) }}>
      <div class="row spread">
        <span>
          <strong>{id ? <a href={href([page, id])}>{name}</a> : name}</strong>{" "}
          <Badge>{state ?? kind}</Badge> <span class="muted">{notes.join("; ")}</span>
        </span>
        <span class="muted">
          {step.modelCalls > 0 ? usd(step.costUsd, step.unpriced) : at && <Time at={at} />}
        </span>
      </div>
      <ul>
        {line &&
          (line.length > LINE ? (
            <Fact text={`${line.slice(0, LINE)}…`} value={input} />
          ) : (
            <li>
              <code>{line}</code>
            </li>
          ))}
        {group.length > 1 && (
          <li class="row">
            Events:{" "}
            {group.map((one) => (
              <a key={one} href={href(["why", one])}>
                {one}
              </a>
            ))}
          </li>
        )}
        {facts.map((fact, index) => (
          <Fact key={index} {...fact} at={undefined} />
        ))}
      </ul>
    </li>
  );
}

export function Missing({ lines }: { lines: readonly string[] }) {
  if (lines.length === 0) return null;
  return (
    <Card title="What is not on record">
      {lines.map((line) => (
        <p key={line} class="muted">
          {line}
        </p>
      ))}
    </Card>
  );
}
