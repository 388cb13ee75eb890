import { Graph, layout } from "@dagrejs/dagre";

interface Point {
  readonly x: number;
  readonly y: number;
}

/** The input of a layout: the nodes' widths, and the edges as pairs of node indexes with the width of their label. */
export type Topology = readonly [
  widths: readonly number[],
  edges: readonly (readonly [from: number, to: number, label: number])[],
];

export const NODE_HEIGHT = 48;

/** The smallest scale at which a drawing's texts are still easy to read. */
const READABLE = 0.72;

/** Lays a graph out from left to right, or from top to bottom if that is too wide for `room`. */
export function arrange(topology: Topology, room: number) {
  const across = arrangeIn("LR", topology);
  if (across.width * READABLE <= room) return across;
  const down = arrangeIn("TB", topology);
  return down.width < across.width ? down : across;
}

function arrangeIn(rankdir: "LR" | "TB", [widths, edges]: Topology) {
  const graph = new Graph({ multigraph: true });
  graph.setGraph({ rankdir, nodesep: 18, ranksep: 36, marginx: 8, marginy: 8 });
  const nodes = widths.map((width, at) => {
    const node = { width, height: NODE_HEIGHT, x: 0, y: 0 };
    graph.setNode(`n${at}`, node);
    return node;
  });
  const lines = edges.map(([from, to, width], at) => {
    const line = { width, height: width && 16, labelpos: "c", x: 0, y: 0, points: [] as Point[] };
    if (from !== to) graph.setEdge(`n${from}`, `n${to}`, line, `e${at}`);
    return line;
  });
  if (nodes.length > 0) layout(graph);
  const { width = 0, height = 0 } = graph.graph() as { width?: number; height?: number };
  const paths = lines.map(({ x, y, points }, at) =>
    points.length > 0 ? { x, y, d: curve(points) } : loop(nodes[edges[at]![0]]!),
  );
  return { width, height, nodes, paths };
}

function curve([first, ...rest]: readonly Point[]): string {
  const bends = rest.map(({ x, y }, at) => {
    const next = rest[at + 1];
    return next ? `Q${x} ${y} ${(x + next.x) / 2} ${(y + next.y) / 2}` : `L${x} ${y}`;
  });
  return `M${first!.x} ${first!.y}${bends.join("")}`;
}

/** The path of an edge from a node to itself, drawn at the node's upper right. */
function loop({ x, y, width }: Point & { readonly width: number }) {
  const top = y - NODE_HEIGHT / 2;
  return { x: x - 20, y: top - 9, d: `M${x + width / 2 - 10} ${top}c4-22-28-22-24 0` };
}
