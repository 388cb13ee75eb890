import {
  Action,
  Badge,
  Card,
  Empty,
  Facts,
  Json,
  Loaded,
  Page,
  Table,
  Time,
  call,
  count,
  go,
  href,
  shellWord,
  useData,
  type Output,
} from "../ui/index.ts";

type Shown = Output<"schedules/get">;

export function targetOf({ target }: Pick<Shown, "target">): string {
  return "graph" in target ? `graph ${target.graph}` : `${target.agent}.${target.capability}`;
}

export function State({ of }: { of: { state: string; problem?: unknown } }) {
  return <Badge tone={of.problem ? "bad" : undefined}>{of.state}</Badge>;
}

export function PauseButton({ of: { name, state } }: { of: Pick<Shown, "name" | "state"> }) {
  const paused = state === "paused";
  return (
    <Action
      disabled={state === "done"}
      run={() => call(paused ? "schedules/resume" : "schedules/pause", { name })}
      done={`${name} is ${paused ? "resumed" : "paused"}.`}
    >
      {paused ? "Resume" : "Pause"}
    </Action>
  );
}

export function Schedule({ name }: { name: string }) {
  const schedule = useData("schedules/get", { name });
  return (
    <Page
      title={name}
      back={["Schedules", href(["schedules"])]}
      command={`plexus schedule show ${shellWord(name)}`}
    >
      <Loaded of={schedule}>{(one) => <Details of={one} />}</Loaded>
    </Page>
  );
}

function Details({ of }: { of: Shown }) {
  const { name, when, target, problem, paused } = of;
  const exact = (at: number) =>
    new Date(at).toLocaleString(undefined, {
      dateStyle: "medium",
      timeStyle: "long",
      timeZone: "cron" in when ? when.timeZone : undefined,
    });
  const remove = () => call("schedules/remove", { name }).then(() => go(href(["schedules"])));
  return (
    <>
      {problem && <p class="notice bad">{problem}</p>}
      <Card
        title={
          <>
            Begins {targetOf(of)} <State of={of} />
          </>
        }
        actions={
          <>
            <Action
              confirm={`Begin ${targetOf(of)} once now?`}
              run={() => call("schedules/trigger", { name })}
              done="It has begun."
            >
              Run now
            </Action>
            <PauseButton of={of} />
            <Action
              look="danger"
              confirm={`Remove ${name}? What it has begun goes on.`}
              run={remove}
            >
              Remove
            </Action>
          </>
        }
      >
        <Facts
          of={{
            When: of.rule,
            Overlap: of.overlap,
            "Catch up": of.catchUp,
            Fired: count(of.fired),
            "Paused by": paused?.by,
          }}
        />
        {(of.input ?? null) !== null && <Json label="Input" value={of.input} />}
      </Card>
      <div class="columns">
        <Card title="Next times">
          <Table
            label="Next times"
            rows={of.next}
            empty={
              <Empty title="None">
                {paused ? "Resume it to go on." : "Set it again with another time."}
              </Empty>
            }
            columns={[
              { title: "Time", cell: exact },
              { title: "From now", wide: true, cell: (at) => <Time at={at} /> },
            ]}
          />
        </Card>
        <Card title="Last times">
          <Table
            label="Last times"
            rows={of.history}
            empty={<Empty title="Not fired yet">Try it with Run now.</Empty>}
            columns={[
              { title: "Time", cell: ({ due }) => exact(due) },
              {
                title: "Outcome",
                cell: ({ id, outcome, error, manual }) =>
                  id ? (
                    <a href={href("graph" in target ? ["runs", target.graph, id] : ["tasks", id])}>
                      {manual ? "fired by hand" : outcome}
                    </a>
                  ) : (
                    <>
                      <Badge>{outcome}</Badge> {error}
                    </>
                  ),
              },
            ]}
          />
        </Card>
      </div>
    </>
  );
}
