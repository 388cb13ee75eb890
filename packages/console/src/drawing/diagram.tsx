import { useId, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { NODE_HEIGHT, arrange, type Topology } from "./layout.ts";

export interface DiagramNode {
  readonly id: string;
  readonly label: string;
  /** A second line of text. It should state in words the status that `tone` shows as a color. */
  readonly note?: string | undefined;
  readonly tone?: keyof typeof TONES | undefined;
  readonly href?: string | undefined;
  readonly round?: boolean | undefined;
}

export interface DiagramEdge {
  readonly from: string;
  readonly to: string;
  readonly label?: string | undefined;
  readonly dashed?: boolean | undefined;
  readonly active?: boolean | undefined;
}

interface DiagramProps {
  label: string;
  nodes: readonly DiagramNode[];
  edges: readonly DiagramEdge[];
  selected?: string | undefined;
}

const TONES = { ok: "good", bad: "bad", warn: "warn", busy: "info", idle: "plain" };
const LETTERS = 30;
/** A drawing shrinks to fit its card. Below this scale, it scrolls instead. */
const SMALLEST = 0.5;
/** Maximum number of nodes plus edges that are drawn without a click. Laying out more would block the tab. */
const AT_ONCE = 300;

const cut = (text: string) => (text.length > LETTERS ? `${text.slice(0, LETTERS - 1)}…` : text);

/** A node's width, rounded up to coarse steps so that a changing figure rarely moves the layout. */
function widthOf({ label, note = "", round }: DiagramNode): number {
  const text = Math.max(cut(label).length * 7.6, cut(note).length * 6);
  return Math.max(round ? 0 : 120, Math.ceil((text + 20) / 30) * 30);
}

/** Boxes and arrows. They are laid out again only when the topology changes. */
export function Diagram(props: DiagramProps) {
  const [insisted, insist] = useState(false);
  const { nodes, edges } = props;
  if (insisted || nodes.length + edges.length <= AT_ONCE) return <Drawing {...props} />;
  return (
    <button onClick={() => insist(true)}>
      Draw {nodes.length} nodes and {edges.length} edges
    </button>
  );
}

function Drawing({ label, nodes, edges: all, selected }: DiagramProps) {
  const arrow = useId();
  const places = new Map(nodes.map(({ id }, at) => [id, at]));
  const edges = all.filter(({ from, to }) => places.has(from) && places.has(to));
  const topology: Topology = [
    nodes.map(widthOf),
    edges.map((edge) => [
      places.get(edge.from)!,
      places.get(edge.to)!,
      Math.ceil((edge.label?.length ?? 0) / 8) * 48,
    ]),
  ];
  const frame = useRef<HTMLDivElement>(null);
  const [room, setRoom] = useState(innerWidth);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([seen]) => setRoom(seen!.contentRect.width));
    observer.observe(frame.current!);
    return () => observer.disconnect();
  }, []);
  // Rounded, so that dragging the window's edge does not lay the graph out for each pixel.
  const fitted = Math.floor(room / 20) * 20;
  const drawn = useMemo(() => arrange(topology, fitted), [JSON.stringify(topology), fitted]);
  const { width, height } = drawn;
  return (
    <div ref={frame} class="diagram" role="group" aria-label={label} tabIndex={0}>
      <svg
        viewBox={`0 0 ${width} ${height}`}
        style={{ maxWidth: `${width}px`, minWidth: `${width * SMALLEST}px` }}
      >
        {[false, true].map((active) => (
          <marker
            id={arrow + active}
            class={active ? "active" : ""}
            viewBox="0 0 8 8"
            refX="7"
            refY="4"
            markerWidth="5"
            markerHeight="5"
            orient="auto"
          >
            <path d="M0 0l8 4-8 4z" />
          </marker>
        ))}
        {edges.map(({ label: text, dashed, active = false }, at) => {
          const { d, x, y } = drawn.paths[at]!;
          return (
            <g key={at} class={active ? "edge active" : "edge"} aria-hidden="true">
              <path
                d={d}
                stroke-dasharray={dashed ? "5 4" : undefined}
                marker-end={`url(#${arrow}${active})`}
              />
              {text && (
                <text x={x} y={y}>
                  {text}
                </text>
              )}
            </g>
          );
        })}
        {nodes.map(({ id, label: name, note, tone = "idle", href, round }, at) => {
          const { x, y, width: own } = drawn.nodes[at]!;
          const next = edges
            .filter(({ from }) => from === id)
            .map(({ to }) => nodes[places.get(to)!]!.label);
          const words = [name, note, next.length > 0 && `leads to ${next.join(", ")}`]
            .filter(Boolean)
            .join(", ");
          const box = (
            <g
              key={id}
              class={`node ${TONES[tone]}`}
              transform={`translate(${x} ${y})`}
              role="img"
              aria-label={words}
            >
              <title>{name}</title>
              <rect
                x={-own / 2}
                y={-NODE_HEIGHT / 2}
                width={own}
                height={NODE_HEIGHT}
                rx={round ? 24 : 9}
              />
              <text class="name" y={note ? -8 : 0}>
                {cut(name)}
              </text>
              {note && <text y="10">{cut(note)}</text>}
            </g>
          );
          return href ? (
            <a key={id} href={href} aria-current={id === selected}>
              {box}
            </a>
          ) : (
            box
          );
        })}
      </svg>
    </div>
  );
}
