import {
  Empty,
  Filters,
  Loaded,
  Page,
  Search,
  Table,
  Tabs,
  Time,
  href,
  param,
  useData,
} from "../ui/index.ts";
import { Queues } from "./queues.tsx";
import { PauseButton, State, targetOf } from "./schedule.tsx";

export function Schedules() {
  const queues = param("tab") === "queues";
  return (
    <Page
      title="Schedules"
      about="Tasks and runs at set times, and the queues in which tasks wait."
      command={queues ? "plexus queue ls" : "plexus schedule ls"}
    >
      <Tabs label="Schedules and queues" tabs={{ schedules: "Schedules", queues: "Queues" }} />
      {queues ? <Queues /> : <List />}
    </Page>
  );
}

function List() {
  const q = param("q");
  const list = useData("schedules/list", { q, page: param("page") }, 5_000);
  return (
    <>
      <Filters>
        <Search name="q" label="Search" placeholder="Name, agent, graph or state" />
      </Filters>
      <Loaded of={list}>
        {(page) => (
          <Table
            label="Schedules"
            rows={page}
            rowKey={({ name }) => name}
            empty={
              q ? (
                <Empty title="No schedule matches">Shorten the search.</Empty>
              ) : (
                <Empty
                  title="No schedules yet"
                  command="plexus schedule set <name> <agent> <capability> --every 1h"
                >
                  Set one with mesh.schedules.set(), or in a terminal.
                </Empty>
              )
            }
            columns={[
              {
                title: "Schedule",
                cell: ({ name }) => <a href={href(["schedules", name])}>{name}</a>,
              },
              { title: "State", cell: (one) => <State of={one} /> },
              { title: "Begins", cell: targetOf },
              { title: "When", cell: ({ rule }) => <span class="mono">{rule}</span> },
              { title: "Next", cell: ({ next }) => <Time at={next} /> },
              {
                title: "Last",
                wide: true,
                cell: ({ last }) => (
                  <>
                    {last?.outcome} <Time at={last?.due} />
                  </>
                ),
              },
              { title: "Action", cell: (one) => <PauseButton of={one} /> },
            ]}
          />
        )}
      </Loaded>
    </>
  );
}
