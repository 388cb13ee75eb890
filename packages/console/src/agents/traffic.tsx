import { Diagram } from "../drawing/diagram.tsx";
import { Card, Empty, Table, bytes, count, duration, href, isHalted } from "../ui/index.ts";
import { plural, rate, type Listing } from "./figures.tsx";

/** A map of the traffic between agents. Agents without traffic are listed below the diagram. */
export function AgentMap({
  map: { nodes, edges, leftOut },
  reading,
  problem,
  title = "Who talks to whom",
}: Pick<Listing, "map" | "reading" | "problem"> & { title?: string }) {
  const linked = new Set(edges.flatMap(({ from, to }) => [from, to]));
  const drawn = nodes.map(({ id, label, kind, search, page, instances, troubled, backlog }) =>
    kind !== "agent" && kind !== "group"
      ? { id, label, note: kind, round: true, href: page && href(page) }
      : {
          id,
          label,
          note:
            (isHalted(id) ? "halted, " : "") +
            (instances
              ? plural(instances, "instance") + (troubled ? " ⚠" : "")
              : `no host, ${count(backlog)} waiting`),
          tone: troubled || !instances ? ("bad" as const) : ("ok" as const),
          href: kind === "agent" ? href(["agents", id]) : href(["agents"], { q: search }),
        },
  );
  const apart = drawn.filter((node) => node.href && !linked.has(node.id));
  return (
    <Card title={title}>
      {edges.length > 0 ? (
        <Diagram
          label="Map of the agents"
          nodes={drawn.filter(({ id }) => linked.has(id))}
          edges={edges.map(({ from, to, perSecond }) => ({
            from,
            to,
            label: perSecond === undefined ? undefined : rate(perSecond),
            active: !!perSecond,
            dashed: perSecond === 0,
          }))}
        />
      ) : (
        <p class="muted">
          {reading
            ? "Asking the instances…"
            : "No calls, tasks, commands or events yet. Open an agent, and send one from its playground."}
        </p>
      )}
      {!reading && (
        <p class="muted">
          Arrows are calls, tasks, commands and events. They show a rate where a host counts it.
        </p>
      )}
      {problem && <p class="muted">Publishers or subscriptions may be missing: {problem}</p>}
      {apart.length > 0 && (
        <div class="row">
          {apart.map((node) => (
            <a key={node.id} class="button agents-chip" href={node.href!}>
              {node.label} <small class={node.tone === "bad" ? "bad" : "muted"}>{node.note}</small>
            </a>
          ))}
        </div>
      )}
      {leftOut > 0 && (
        <p class="muted">
          Not drawn: {plural(leftOut, "quieter link")}. Search to see fewer agents.
        </p>
      )}
    </Card>
  );
}

export function Pairs({ pairs }: Pick<Listing, "pairs">) {
  return (
    <div class="stack">
      <Table
        label="Delays"
        rows={pairs}
        empty={<Empty title="No traffic yet">Send something from an agent's playground.</Empty>}
        columns={[
          {
            title: "From",
            cell: ({ from, fromKind }) =>
              fromKind === "agent" ? (
                <a href={href(["agents", from])}>{from}</a>
              ) : (
                `${from} (process)`
              ),
          },
          { title: "To", cell: ({ to }) => <a href={href(["agents", to])}>{to}</a> },
          { title: "Kind", cell: ({ kind }) => kind },
          { title: "Count", number: true, wide: true, cell: (one) => count(one.count) },
          { title: "Rate", number: true, cell: (one) => rate(one.perSecond) },
          { title: "Mean delay", number: true, cell: (one) => duration(one.meanDelayMs) },
          { title: "Max delay", number: true, cell: (one) => duration(one.maxDelayMs) },
          { title: "Bytes", number: true, wide: true, cell: (one) => bytes(one.bytes) },
        ]}
      />
      <p class="muted">
        From the sender's clock to the receiver's; for durable work, with the time in its queue.
      </p>
    </div>
  );
}
