import { Card, Empty, Loaded, Page, Table, Tabs, href, param, useData } from "../ui/index.ts";
import {
  FIGURES,
  FigureFilters,
  Footnote,
  State,
  filters,
  hostsText,
  plural,
  statsCommand,
  type AgentRow,
} from "./figures.tsx";
import { Halt, Halts } from "./halts.tsx";
import { LastHour } from "./hour.tsx";
import { AgentMap, Pairs } from "./traffic.tsx";

export function Agents() {
  const list = useData("agents/list", filters());
  const { data } = list;
  return (
    <Page
      title="Agents"
      about={
        data && `${plural(data.agents.total, "agent")} in ${plural(data.instances, "instance")}`
      }
      command={statsCommand()}
      actions={<Halt targets={["*"]} />}
    >
      <Halts halts={data?.halts ?? []} />
      <LastHour />
      <FigureFilters placeholder="Name or state" />
      <Loaded of={list}>
        {({ agents, map, pairs, reading, problem }) =>
          agents.total === 0 && (param("q") || !map.nodes.some(({ backlog }) => backlog)) ? (
            <Card>
              {param("q") ? (
                <Empty title="No agent matches">Search for less.</Empty>
              ) : (
                <Empty title="No agent is running" command="plexus dev">
                  Agents appear here as soon as a process hosts them.
                </Empty>
              )}
            </Card>
          ) : (
            <>
              <AgentMap map={map} reading={reading} problem={problem} />
              <Tabs label="Figures" tabs={{ agents: "By agent", pairs: "Delays between them" }} />
              {param("tab") === "pairs" ? (
                <Pairs pairs={pairs} />
              ) : (
                <div class="stack">
                  <Table<AgentRow>
                    label="Agents"
                    rows={agents}
                    rowKey={({ name }) => name}
                    columns={[
                      {
                        title: "Agent",
                        cell: (row) => (
                          <>
                            <a href={href(["agents", row.name])}>{row.assistant ?? row.name}</a>
                            <p class="muted">
                              {row.assistant && "assistant · "}
                              {hostsText(row)}
                            </p>
                          </>
                        ),
                      },
                      { title: "State", cell: (row) => <State of={row} /> },
                      ...FIGURES,
                    ]}
                  />
                  <Footnote rows={agents.rows} />
                </div>
              )}
            </>
          )
        }
      </Loaded>
    </Page>
  );
}
