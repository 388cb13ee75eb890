import { FIGURE_ORDERS, greatestFirst, type MeshFigures } from "@plexus/mesh";
import { isToken, isTopicAgent } from "@plexus/core";
import { z } from "zod";
import { pageNumber, paged } from "../frame/paging.ts";
import { read, stream, write, type Backend } from "../frame/route.ts";
import { learn } from "./contract.ts";
import { lastHour } from "./hour.ts";
import { mapOf } from "./map.ts";
import { trial, runPlaygroundCall } from "./playground.ts";
import { agentRows, stateOf, type AgentRow } from "./rows.ts";
import { PollCache } from "./poll-cache.ts";
import { listenerLinks, storedLinks, type TopicLink } from "./topic-links.ts";

const FRESH_MS = 1_500;
/** The polling interval grows by this much per instance, so that the gateway's load does not grow with the mesh. */
const MS_PER_INSTANCE = 10;
/** The broker's links are reused for ten times as long as they took to read, within these bounds. */
const LINKS_MS = { least: 3_000, most: 30_000 };

/** The mesh's data on its traffic. */
interface Known {
  readonly figures: MeshFigures | undefined;
  readonly links: readonly TopicLink[];
  readonly backlogs: ReadonlyMap<string, number>;
  readonly durable: readonly string[];
  readonly problem: string | undefined;
}

const named = z.object({ name: z.string().refine(isToken, "this is no agent's name") });
const halted = z.object({ target: z.string() });
const filter = z.object({
  q: z
    .string()
    .max(200)
    .default("")
    .transform((text) => text.trim().toLowerCase()),
  sort: z
    .string()
    .optional()
    .transform((text) => FIGURE_ORDERS.find((one) => one === text)),
  period: z.string().optional(),
  page: pageNumber,
});

const holds = (q: string, ...texts: string[]): boolean =>
  texts.some((text) => text.toLowerCase().includes(q));

function ofLinked(backlogs: Known["backlogs"], links: readonly TopicLink[]): Known["backlogs"] {
  return new Map([...backlogs].filter(([agent]) => links.some(({ name }) => name === agent)));
}

/** The traffic to and from the shown agents. */
function trafficOf(
  all: readonly AgentRow[],
  shown: readonly AgentRow[],
  { figures, links, durable, backlogs, problem }: Known,
  page: number,
) {
  const names = new Set(shown.map(({ name }) => name));
  const pairs = figures?.pairs.filter(({ from, to }) => names.has(to) || names.has(from)) ?? [];
  const used = new Set(links.filter(({ name }) => names.has(name)).map(({ topic }) => topic));
  const topics = links.filter(({ topic }) => used.has(topic) || shown.length === all.length);
  return {
    map: mapOf(
      all,
      shown,
      pairs,
      topics,
      durable,
      shown.length === all.length ? backlogs : ofLinked(backlogs, topics),
    ),
    problem,
    pairs: paged(pairs, page),
    reading: !figures,
  };
}

export function agentsRoutes({ mesh }: Backend) {
  const figuresOver = (period: MeshFigures["period"]) =>
    new PollCache(
      () => mesh.agents.figures(undefined, { period }),
      () => Math.max(FRESH_MS, mesh.agents.list().length * MS_PER_INSTANCE),
    );
  const [minute, lifetime] = [figuresOver("minute"), figuresOver("lifetime")];
  const stored = new PollCache(
    () => storedLinks(mesh),
    (tookMs) => Math.min(LINKS_MS.most, Math.max(LINKS_MS.least, 10 * tookMs)),
  );

  /** @param only limits the links to one topic */
  async function survey(period?: string, only?: string): Promise<Known> {
    const [figures, found] = await Promise.all([
      (period === "lifetime" ? lifetime : minute).latest(),
      stored.latest(),
    ]);
    const links = [...(figures?.topics ?? []), ...listenerLinks(mesh), ...(found?.links ?? [])];
    const wanted = ({ topic }: { topic: string | undefined }) =>
      only === undefined || (topic ?? only) === only;
    return {
      figures,
      links: links.filter(wanted),
      backlogs: new Map(
        [...(found?.backlogs ?? [])].filter(
          ([agent, waiting]) => waiting > 0 && !isTopicAgent(agent),
        ),
      ),
      durable: found?.durable ?? [],
      problem: found?.problems.find(wanted)?.message,
    };
  }

  return {
    "agents/list": read(filter, async ({ q, sort, period, page }) => {
      const traffic = await survey(period);
      const all = agentRows(mesh, traffic.figures);
      const shown = all.filter(({ name, state }) => holds(q, name, state));
      return {
        agents: paged(greatestFirst(shown, sort), page),
        instances: shown.reduce((sum, { instances }) => sum + instances, 0),
        halts: mesh.halts(),
        ...trafficOf(all, shown, traffic, page),
      };
    }),

    "topics/map": read(z.object({ topic: z.string() }), async ({ topic }) => {
      const { figures, links, backlogs, problem } = await survey("minute", topic);
      return {
        map: mapOf(agentRows(mesh, figures), [], [], links, [], ofLinked(backlogs, links)),
        problem,
        reading: !figures,
      };
    }),

    "agents/hour": read(z.object({}), () => lastHour(mesh)),

    "agents/show": read(filter.extend(named.shape), async ({ name, q, sort, period, page }) => {
      const traffic = await survey(period);
      const all = agentRows(mesh, traffic.figures);
      const shown = all.filter((row) => row.name === name);
      const own = traffic.figures?.agents.find(({ agent }) => agent === name);
      const known = new Map(own?.instances.map((one) => [one.instance, one]));
      const halts = mesh.halts().filter(({ agent = name }) => agent === name);
      const instances = mesh.agents
        .list(name)
        .map((info) =>
          Object.assign({ info, state: stateOf([info], halts) }, known.get(info.instance)),
        )
        .filter(({ info, state }) => holds(q, info.instance, info.host, info.version, state))
        .toSorted((a, b) => (a.info.instance < b.info.instance ? -1 : 1));
      return {
        agent: shown[0],
        capabilities: own?.capabilities ?? [],
        instances: paged(greatestFirst(instances, sort), page),
        halts,
        ...trafficOf(all, shown, traffic, page),
      };
    }),

    // Browser tabs refetch a contract only when its `edition` changes, because a describe request counts as work of a graph's host.
    "agents/contract": read(
      named.extend({ edition: z.string().optional() }),
      async ({ name }) => (await learn(mesh, name)).contract,
    ),

    "agents/shards": read(named.extend({ page: pageNumber }), async ({ name, page }) => {
      const shards = await mesh.agents.shards(name);
      return paged(
        shards.toSorted((a, b) => Number(a.state === "held") - Number(b.state === "held")),
        page,
      );
    }),

    "agents/drain": write(
      z.object({ instance: z.string() }),
      ({ instance }) => instance,
      async ({ instance }) => {
        await mesh.agents.drain(instance);
        return { instance };
      },
    ),

    "agents/halt": write(
      halted.extend({ reason: z.string().trim().optional(), finish: z.boolean().default(false) }),
      ({ target }) => target,
      ({ target, reason, finish }, { viewer }) =>
        mesh.halt(target, { by: viewer.name, finish, ...(reason && { reason }) }),
    ),

    "agents/resume": write(
      halted,
      ({ target }) => target,
      async ({ target }) => ({ resumed: await mesh.resume(target) }),
    ),

    "agents/try": stream(
      trial,
      ({ name, capability }) => `${name}.${capability}`,
      (asked, { signal }) => runPlaygroundCall(mesh, asked, signal),
    ),
  };
}
