import { Questions } from "../inbox/questions.tsx";
import {
  Badge,
  Card,
  Facts,
  Failure,
  Json,
  Loaded,
  Page,
  Tabs,
  Time,
  count,
  duration,
  href,
  param,
  shellWord,
  useData,
  withParams,
} from "../ui/index.ts";
import { RunActions, Waits } from "./actions.tsx";
import { Compare } from "./compare.tsx";
import { Conversation } from "./conversation.tsx";
import { useCost } from "./cost.ts";
import type { Shown } from "./shown.ts";
import { Steps } from "./steps.tsx";

const VIEWS = new Map(
  Object.entries({ conversation: Conversation, state: State, compare: Compare }),
);

export function Run({ graph, id }: { graph: string; id: string }) {
  const [checkpoint, node, step, page, tab, other] = [
    "checkpoint",
    "node",
    "step",
    "page",
    "tab",
    "with",
  ].map(param);
  const shown = useData("runs/show", { graph, id, checkpoint, node, step, page });
  const cost = useCost(shown.data?.id);
  const View = VIEWS.get(tab!) ?? Steps;
  const words = [graph, id, ...(checkpoint ? ["--checkpoint", checkpoint] : [])];
  if (View === Steps) words.push("--steps");
  if (View === Compare && other) words.push("--compare", other);
  const task = /^task@(\w{26})$/.exec(id)?.[1];
  return (
    <Page
      title={id}
      back={["Runs", "#/runs"]}
      command={`plexus workflow show ${words.map(shellWord).join(" ")}`}
    >
      <Loaded of={shown}>
        {(run) => {
          const parts = { run, at: { graph, id, checkpoint: run.checkpoint } };
          return (
            <>
              <Card>
                <div class="row spread">
                  <Facts
                    of={{
                      State: <Badge>{run.status}</Badge>,
                      Graph: <a href={href(["runs"], { graph })}>{graph}</a>,
                      Version: run.version !== "0.0.0" && run.version,
                      Changed: <Time at={run.at} />,
                      Time: duration(run.at - run.startedAt),
                      "Counted from": run.since > 0 && `checkpoint ${run.since}`,
                      Steps: count(run.executions),
                      Cost: cost(run),
                    }}
                  />
                  <div class="row">
                    {task && (
                      <a class="button" href={href(["tasks", task])}>
                        Task
                      </a>
                    )}
                    <a class="button" href={href(["why", id], { graph })}>
                      Why?
                    </a>
                    <a class="button" href={href(["traces", id])}>
                      Trace
                    </a>
                    {!checkpoint && <RunActions {...parts} />}
                  </div>
                </div>
                <Failure error={run.error} />
                {run.unreadable && (
                  <p class="notice warn">Later steps cannot be shown. {run.unreadable}</p>
                )}
                {!run.hosted && (
                  <p class="notice">
                    No process hosts this graph. To change the run, start one:{" "}
                    <code>plexus workflow serve {"<file>"}</code>
                  </p>
                )}
                {checkpoint ? (
                  <p class="notice info">
                    This is the thread at checkpoint {checkpoint}.{" "}
                    <a href={withParams({ checkpoint: undefined })}>Show it as it is now</a>
                  </p>
                ) : (
                  <Waits {...parts} />
                )}
              </Card>
              {!checkpoint && <Questions graph={graph} thread={id} />}
              <Tabs
                label="Views of the run"
                tabs={{
                  steps: "Steps",
                  ...(run.talks && { conversation: "Conversation" }),
                  state: "State",
                  compare: "Compare",
                }}
              />
              <View {...parts} cost={cost} />
            </>
          );
        }}
      </Loaded>
    </Page>
  );
}

function State({ at }: Shown) {
  return (
    <Loaded of={useData("runs/state", at, 0)}>
      {(values) => (
        <div class="columns">
          {Object.entries(values).map(([channel, value]) => (
            <Card key={channel} title={channel}>
              <Json label={channel} value={value} />
            </Card>
          ))}
        </div>
      )}
    </Loaded>
  );
}
