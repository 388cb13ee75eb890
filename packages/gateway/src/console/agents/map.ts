import type { PairFigures } from "@plexus/mesh";
import type { AgentRow } from "./rows.ts";
import type { TopicLink } from "./topic-links.ts";

const MAX_AGENTS = 16;
const MAX_PROCESSES = 4;
const MAX_TOPICS = 8;
const MAX_SUBSCRIPTIONS = 8;
const MAX_EDGES = 24;
const REST = "other";

/** A node in the console's traffic map: an agent, a process that sends or subscribes, a topic, a named subscription, or a group of one kind. */
export interface MapNode {
  readonly id: string;
  readonly label: string;
  readonly kind: "agent" | "group" | "process" | "topic" | "subscription";
  /** The path of the page of a durable topic or a subscription. */
  readonly page?: readonly string[] | undefined;
  /** For a node that stands for several agents, processes or topics: the search text that lists them. */
  readonly search?: string;
  readonly instances: number;
  readonly troubled: boolean;
  /** The tasks and events that wait for an agent, or for the agents of a group. */
  readonly backlog?: number;
}

const total = <T>(list: readonly T[], of: (one: T) => number): number =>
  list.reduce((sum, one) => sum + of(one), 0);

/** Groups names into at most `limit` groups: singly if they fit, else by their first word, with any overflow in the last group. */
function fold(names: readonly string[], limit: number): [stem: string, members: string[]][] {
  const alone = names.map((name): [string, string[]] => [name, [name]]);
  const families = [...Map.groupBy(names, (name) => /^.[a-z]*/i.exec(name)?.[0] ?? name)];
  const groups = names.length > limit && families.length > 1 ? families : alone;
  if (groups.length <= limit) return groups;
  return [...groups.slice(0, limit - 1), ["", groups.slice(limit - 1).flatMap(([, some]) => some)]];
}

/**
 * Builds the map of who talks to whom, small enough to be readable.
 * @param shown the agents to draw, together with their partners
 * @param durable the topics that have a page to link to
 * @param backlogs the waiting work of agents, which are drawn even if they have no host
 */
export function mapOf(
  all: readonly AgentRow[],
  shown: readonly AgentRow[],
  pairs: readonly PairFigures[],
  events: readonly TopicLink[],
  durable: readonly string[],
  backlogs: ReadonlyMap<string, number>,
) {
  const rows = new Map(all.map((row) => [row.name, row]));
  const busiest = pairs.toSorted((a, b) => b.count - a.count);
  // A process with an agent's name, numbered or not, is drawn as that agent: its subscribers and timers send, too.
  const senderOf = ({ from, fromKind }: PairFigures) =>
    fromKind === "agent" || rows.has(from) ? from : from.replace(/-\d+$/, "");
  const isAgent = (pair: PairFigures) =>
    pair.fromKind === "agent" || (senderOf(pair) !== pair.to && rows.has(senderOf(pair)));
  const links = events.toSorted(byRate);
  const agentOf = ({ name, kind }: TopicLink) => {
    if (kind === "process") return [name, name.replace(/-\d+$/, "")].find((one) => rows.has(one));
    return kind === "agent" ? name : undefined;
  };
  const partyOf = (link: TopicLink) =>
    agentOf(link) ?? `${link.kind === "process" ? ":" : "@"}${link.name}`;
  const agents = new Set([
    ...[...backlogs.keys()].filter((name) => !rows.has(name)),
    ...busiest.flatMap((pair) => (isAgent(pair) ? [pair.to, senderOf(pair)] : [pair.to])),
    ...links.flatMap((link) => agentOf(link) ?? []),
    ...shown.map(({ name }) => name),
  ]);
  const processes = new Set([
    ...busiest.filter((pair) => !isAgent(pair)).map(({ from }) => from),
    ...links.filter((link) => link.kind === "process" && !agentOf(link)).map(({ name }) => name),
  ]);
  const nodes: MapNode[] = [];
  const ids = new Map<string, string>();

  for (const [search, members] of fold([...agents], MAX_AGENTS)) {
    const id = members.length === 1 ? members[0]! : `${search}*`;
    for (const name of members) ids.set(name, id);
    const live = members.flatMap((name) => rows.get(name) ?? []);
    nodes.push({
      id,
      ...(members.length === 1
        ? { kind: "agent", label: live[0]?.assistant ?? id }
        : { kind: "group", label: `${members.length} ${search || REST} agents`, search }),
      instances: total(live, ({ instances }) => instances),
      troubled: live.length < members.length || live.some(({ state }) => state !== "ready"),
      backlog: total(members, (name) => backlogs.get(name) ?? 0),
    });
  }
  for (const [stem, members] of fold([...processes], MAX_PROCESSES)) {
    const id = `:${stem}`;
    for (const name of members) ids.set(`:${name}`, id);
    const label =
      members.length === 1 ? members[0]! : `${members.length} ${stem || REST} processes`;
    nodes.push({ id, label, kind: "process", instances: 0, troubled: false });
  }
  for (const [stem, members] of fold([...new Set(links.map(({ topic }) => topic))], MAX_TOPICS)) {
    const id = `#${members.length === 1 ? members[0]! : `${stem}*`}`;
    for (const name of members) ids.set(`#${name}`, id);
    const label = members.length === 1 ? members[0]! : `${members.length} ${stem || REST} topics`;
    const page = durable.includes(label) ? ["topics", label] : undefined;
    nodes.push({ id, label, kind: "topic", page, instances: 0, troubled: false });
  }
  const named = links.filter(({ kind }) => kind === "subscription");
  for (const [stem, members] of fold(
    [...new Set(named.map(({ name }) => name))],
    MAX_SUBSCRIPTIONS,
  )) {
    const id = `@${stem}`;
    for (const name of members) ids.set(`@${name}`, id);
    const label =
      members.length === 1 ? members[0]! : `${members.length} ${stem || REST} subscriptions`;
    const own = named.filter(({ name }) => name === label);
    const page = own.length === 1 ? ["topics", own[0]!.topic, label] : ["topics"];
    nodes.push({ id, label, kind: "subscription", page, instances: 0, troubled: false });
  }

  const ends = (pair: PairFigures) => ({
    from: ids.get(isAgent(pair) ? senderOf(pair) : `:${pair.from}`)!,
    to: ids.get(pair.to)!,
  });
  const arrows = [
    ...busiest.map((pair) => Object.assign(ends(pair), { perSecond: pair.perSecond })),
    ...links.map((link) => {
      const [party, topic] = [ids.get(partyOf(link))!, ids.get(`#${link.topic}`)!];
      const [from, to] = link.role === "publishes" ? [party, topic] : [topic, party];
      return { from, to, perSecond: link.perSecond };
    }),
  ];
  const edges = [...Map.groupBy(arrows, ({ from, to }) => `${from} ${to}`)]
    .map(([id, same]) => {
      const rates = same.flatMap(({ perSecond }) => perSecond ?? []);
      const { from, to } = same[0]!;
      return { id, from, to, perSecond: rates.length > 0 ? total(rates, Number) : undefined };
    })
    .toSorted(byRate);
  // Sort by id rather than by traffic, or the drawing would jump around.
  return {
    nodes: nodes.toSorted(byId),
    edges: edges.slice(0, MAX_EDGES).toSorted(byId),
    leftOut: Math.max(0, edges.length - MAX_EDGES),
  };
}

type Rated = Pick<TopicLink, "perSecond">;
const byRate = (a: Rated, b: Rated): number => (b.perSecond ?? 0) - (a.perSecond ?? 0);
const byId = (a: { id: string }, b: { id: string }): number => (a.id < b.id ? -1 : 1);
