import { Action, Badge, Empty, Table, call, duration, type Output } from "../ui/index.ts";

type Breakers = Output<"models/breakers">;

export function BreakerTable({ rows }: { rows: Breakers | Breakers["rows"] }) {
  return (
    <Table
      label="Breakers"
      rows={rows}
      rowKey={({ model, key }) => model + key}
      empty={
        <Empty title="No breaker has tripped" command="plexus llm test">
          A model or a shared service that keeps failing appears here.
        </Empty>
      }
      columns={[
        { title: "Model or service", cell: ({ model }) => model },
        { title: "Key", wide: true, cell: ({ key }) => <code>{key}</code> },
        {
          title: "Breaker",
          cell: ({ breaker, locked }) =>
            locked ? (
              `locked: ${locked}`
            ) : (
              <Badge>{breaker === "probing" ? "half-open" : breaker}</Badge>
            ),
        },
        { title: "Provider's pause", cell: ({ coolingMs }) => duration(coolingMs) },
        {
          title: "Action",
          cell: ({ model, key, breaker, locked }) =>
            (breaker !== "closed" || locked !== undefined) && (
              <Action
                confirm={`Let all agents call ${model} again now? Otherwise one of them tries it from time to time.`}
                run={() => call("models/close-breaker", { model, key })}
              >
                Close breaker
              </Action>
            ),
        },
      ]}
    />
  );
}
