import { useState } from "preact/hooks";
import {
  Badge,
  Card,
  Facts,
  Json,
  Loaded,
  Page,
  Stats,
  Time,
  count,
  duration,
  href,
  shellWord,
  usd,
  useData,
  type Output,
} from "../ui/index.ts";
import { NoTraces } from "./traces.tsx";

type Whole = NonNullable<Output<"traces/get">["trace"]>;

export function Trace({ id }: { id: string }) {
  const data = useData("traces/get", { id }, 5_000);
  return (
    <Page
      title={data.data?.trace?.name ?? "Trace"}
      back={["Traces", href(["traces"])]}
      command={`plexus trace ${shellWord(id)}`}
    >
      <Loaded of={data}>
        {({ trace }) =>
          trace ? (
            <>
              <Stats
                of={{
                  Began: <Time at={trace.at} />,
                  Took: duration(trace.ms),
                  Spans: count(trace.count),
                  Failed: count(trace.failed),
                  Cost: (trace.unpriced ?? trace.costUsd > 0) && usd(trace.costUsd, trace.unpriced),
                }}
              />
              <Card
                title={
                  trace.spans.length < trace.count
                    ? `The first ${count(trace.spans.length)} spans`
                    : "Spans"
                }
              >
                <div>
                  {trace.spans.map((span) => (
                    <Span key={span.id} span={span} trace={trace} />
                  ))}
                </div>
              </Card>
            </>
          ) : (
            <Card>
              <NoTraces title="No trace of this is kept" />
            </Card>
          )
        }
      </Loaded>
    </Page>
  );
}

function Span({ span, trace }: { span: Whole["spans"][number]; trace: Whole }) {
  const [open, setOpen] = useState(false);
  const { name, depth, error, attributes: has } = span;
  const share = (ms: number) => `${(100 * ms) / (trace.ms || 1)}%`;
  const why =
    has["plexus.work"] === "task" ? has["messaging.message.id"] : has["gen_ai.conversation.id"];
  const graph = has["plexus.step"] ? has["gen_ai.agent.name"]?.toString() : undefined;
  const sends = span.kind === "client" || span.kind === "producer";
  const look = error ? "bad" : has["gen_ai.request.model"] ? "good" : sends ? "muted" : "";
  return (
    <details class="span" onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <span style={{ paddingLeft: `${Math.min(depth, 12) * 2}%` }}>
          <span class="sr-only">Level {depth + 1}: </span>
          {name} {error && <Badge tone="bad">{error.code}</Badge>}
          {has["plexus.waits"] && <Badge>paused here</Badge>}
        </span>
        <span class="muted">{duration(span.ms)}</span>
        <span class="span-track">
          <i
            class={look}
            style={{ marginLeft: share(span.at - trace.at), width: share(span.ms) }}
          />
        </span>
      </summary>
      {open && (
        <div class="stack">
          {error?.message && <p class="notice bad">{error.message}</p>}
          {why && <a href={href(["why", String(why)], { graph })}>Why did this happen?</a>}
          <Facts
            of={{ Process: span.process, "Began after": duration(span.at - trace.at), ...has }}
          />
          {Object.entries({ Input: span.input, Output: span.output }).map(
            ([label, value]) =>
              value !== undefined && (
                <div key={label}>
                  <h3>{label}</h3>
                  <Json label={label} value={value} />
                </div>
              ),
          )}
        </div>
      )}
    </details>
  );
}
