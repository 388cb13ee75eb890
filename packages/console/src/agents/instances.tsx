import {
  Action,
  Badge,
  Card,
  Command,
  Empty,
  Loaded,
  Table,
  Time,
  call,
  count,
  param,
  useData,
  type Output,
} from "../ui/index.ts";
import { FIGURES, FigureFilters, State, WORK } from "./figures.tsx";

type Shown = Output<"agents/show">;

export function Instances({ agent, instances, capabilities }: Shown) {
  const used = capabilities.map((work) => ({ work }));
  return (
    <>
      <FigureFilters placeholder="Instance, host, version or state" />
      <div class="stack">
        <Table<Shown["instances"]["rows"][number]>
          label="Instances"
          rows={instances}
          rowKey={({ info }) => info.instance}
          empty={<Empty title="No instance matches">Search for less.</Empty>}
          columns={[
            {
              title: "Instance",
              cell: ({ info, unknown }) => (
                <>
                  <code>{info.instance}</code>
                  <p class="muted">
                    version {info.version} · {info.host}, pid {info.pid} · started{" "}
                    <Time at={info.startedAt} />
                  </p>
                  {unknown && <p class="warn">No figures: {unknown}</p>}
                  {Object.entries(info.failing ?? {}).map(([name, { code }]) => (
                    <p class="bad">
                      {name} fails: {code}
                    </p>
                  ))}
                </>
              ),
            },
            { title: "State", cell: (row) => <State of={row} /> },
            ...FIGURES,
            {
              title: "Action",
              cell: ({ info: { instance } }) => (
                <Action
                  run={() => call("agents/drain", { instance })}
                  done={`${instance} drains.`}
                  confirm={
                    <>
                      <p>
                        {instance} finishes its work and leaves. Only its process can host it again.
                      </p>
                      {agent?.instances === 1 && (
                        <p class="notice warn">
                          It is the last instance: calls will fail, and tasks will wait.
                        </p>
                      )}
                      <Command text={`plexus agents drain ${instance}`} />
                    </>
                  }
                >
                  Drain
                </Action>
              ),
            },
          ]}
        />
      </div>
      {used.length > 0 && (
        <Card title="By capability">
          <Table<(typeof used)[number]>
            label="Capabilities"
            rows={used}
            columns={[
              { title: "Capability", cell: ({ work }) => work.capability },
              { title: "Kind", cell: ({ work }) => work.kind },
              { title: "Count", number: true, cell: ({ work }) => count(work.count) },
              ...WORK,
            ]}
          />
        </Card>
      )}
    </>
  );
}

export function Shards({ name }: { name: string }) {
  return (
    <Card title="Partitions" actions={<Command text={`plexus shards ${name}`} />}>
      <Loaded of={useData("agents/shards", { name, page: param("page") }, 5_000)}>
        {(shards) => (
          <Table
            label="Shards"
            rows={shards}
            empty={
              <Empty title="No partition has an owner">Start a process that hosts {name}.</Empty>
            }
            columns={[
              { title: "Partition", cell: ({ partition }) => partition },
              {
                title: "State",
                cell: ({ state }) => (
                  <Badge tone={state === "held" ? "good" : "bad"}>{state}</Badge>
                ),
              },
              { title: "Owner", cell: ({ owner }) => <code>{owner}</code> },
              { title: "Since", cell: ({ since }) => <Time at={since} /> },
              { title: "Before", wide: true, cell: ({ from }) => <code>{from ?? "–"}</code> },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
