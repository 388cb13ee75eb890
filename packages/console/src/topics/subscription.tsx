import {
  Badge,
  Card,
  Empty,
  Facts,
  Loaded,
  Page,
  Stats,
  Table,
  Time,
  count,
  duration,
  href,
  isHalted,
  shellWord,
  useData,
  type Input,
  type Output,
} from "../ui/index.ts";
import { PauseButton, RemoveButton, RewindButton } from "./actions.tsx";

type Lag = Output<"topics/subscription">;
type Address = Input<"topics/subscription">;

export const EVERY_MS = 5_000;

const open = ({ pending, ackPending }: Lag) => pending + ackPending;

/** The figures of a subscription, by their titles. */
export const FIGURES = {
  Lag: (one: Lag) => count(open(one)),
  Runnable: ({ runnable }: Lag) => count(runnable),
  Oldest: ({ oldestMs }: Lag) => duration(oldestMs || undefined),
  Expired: ({ expired }: Lag) => <span class={expired ? "bad" : ""}>{count(expired)}</span>,
  "Dead letters": ({ deadLetters, letters }: Lag) =>
    deadLetters ? <a href={href(["tasks"], letters)}>{count(deadLetters)}</a> : count(deadLetters),
};

export function State({ of }: { of: Lag }) {
  if (of.replacedBy) return <Badge>replaced</Badge>;
  if (isHalted(of.agent, of.subscription.split(".")[1])) return <Badge>halted</Badge>;
  if (of.paused) return <Badge>paused</Badge>;
  if (of.hosts === 0) return <Badge tone="warn">no host</Badge>;
  return open(of) ? <Badge tone="info">behind</Badge> : <Badge tone="good">caught up</Badge>;
}

export function Subscription({ topic, subscription }: Address) {
  return (
    <Page
      title={subscription}
      back={[topic, href(["topics", topic])]}
      command={`plexus topic stuck ${shellWord(topic)} ${shellWord(subscription)}`}
    >
      <Loaded of={useData("topics/subscription", { topic, subscription }, EVERY_MS)}>
        {(one) => (
          <>
            <Card>
              <div class="row spread">
                <Facts
                  of={{
                    State: <State of={one} />,
                    Kind: one.agent ? "listening capability" : "named subscription",
                    Agent: one.agent && <a href={href(["agents", one.agent])}>{one.agent}</a>,
                    Hosts: one.hosts,
                    Replaces: one.replaces,
                    "Replaced by": one.replacedBy,
                    "Given up": !one.agent && count(one.givenUp),
                    Active: one.lastActive && <Time at={one.lastActive} />,
                  }}
                />
                <div class="row">
                  <PauseButton of={one} />
                  <RewindButton of={one} />
                  <RemoveButton of={one} />
                </div>
              </div>
            </Card>
            <Stats
              of={Object.fromEntries(
                Object.entries(FIGURES).map(([title, cell]) => [title, cell(one)]),
              )}
            />
            <h2>Stuck keys</h2>
            <StuckKeys topic={topic} subscription={subscription} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function StuckKeys(address: Address) {
  return (
    <Loaded of={useData("topics/stuck", address, EVERY_MS)}>
      {({ keys, more }) => (
        <>
          {more && (
            <p class="notice warn">
              More keys are stuck. These {keys.length} have the oldest events.
            </p>
          )}
          <Table
            label="Stuck keys"
            rows={keys}
            rowKey={({ sequence }) => sequence}
            empty={
              <Empty title="No key is stuck">
                A key appears here when its oldest open event fails, waits or is slow.
              </Empty>
            }
            columns={[
              {
                title: "Key",
                cell: ({ key }) => (
                  <strong class="clip" title={key}>
                    {key}
                  </strong>
                ),
              },
              {
                title: "State",
                cell: ({ state }) => (
                  <Badge tone={state === "dead_letter" ? "bad" : "warn"}>
                    {state.replace("_", " ")}
                  </Badge>
                ),
              },
              {
                title: "Why",
                cell: ({ state, waitsFor, reason }) =>
                  reason ? (
                    <span class="clip" title={reason.message}>
                      {waitsFor && state !== "dead_letter" && `${waitsFor}, `}
                      {reason.code}: {reason.message}
                    </span>
                  ) : (
                    "–"
                  ),
              },
              {
                title: "Task",
                cell: ({ task }) =>
                  task ? (
                    <a class="mono" href={href(["tasks", task])} title={task}>
                      {task.slice(-8)}
                    </a>
                  ) : (
                    "–"
                  ),
              },
              { title: "Sequence", number: true, cell: ({ sequence }) => sequence },
              { title: "Age", number: true, cell: ({ ageMs }) => duration(ageMs) },
              { title: "Waiting behind", number: true, cell: ({ waiting }) => count(waiting) },
            ]}
          />
        </>
      )}
    </Loaded>
  );
}
