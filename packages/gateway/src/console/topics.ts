import { MeshError, ignoring, quote, role, toMeshError, topicAgent } from "@plexus/core";
import { checkRole, type Mesh, type TopicInfo, type TopicLag } from "@plexus/mesh";
import { z } from "zod";
import { disclosed, publicError } from "../base/errors.ts";
import { pageNumber, paged } from "./frame/paging.ts";
import { read, write, type Backend } from "./frame/route.ts";

const MAX_STUCK = 100;

const one = z.object({ topic: z.string(), subscription: z.string() });
const targetOf = ({ topic, subscription }: z.output<typeof one>) => `${subscription} of ${topic}`;
const start = z.union(
  [
    z.literal("all"),
    z.strictObject({ sequence: z.int().min(1) }),
    z.strictObject({ time: z.int() }),
  ],
  'it is "all", a sequence from 1, or a time',
);

function isAhead(to: { sequence: number } | { time: number }, topic: TopicInfo): boolean {
  return "time" in to ? to.time > (topic.lastAt ?? 0) : to.sequence > topic.lastSequence;
}

/** Throws unless the console's role may steer the mesh. The broker cannot tell: the right to read a topic also covers its consumers. */
async function demandOperator(mesh: Mesh): Promise<void> {
  if (!mesh.principal) return;
  const { checks } = await checkRole(mesh, role("console", { operates: ["halt"] }));
  if (checks.some(({ right, allowed }) => allowed && right.startsWith("operates"))) return;
  const text = `The console's role ${mesh.principal.role} may not change subscriptions. It needs operates: ["halt"], which consoleRole() gives with write: true.`;
  throw new MeshError("UNAUTHORIZED", text);
}

/** The routes of the Topics page. */
export function topicRoutes({ mesh }: Backend) {
  const { topics } = mesh;
  const change = (verb: "pause" | "resume" | "remove") =>
    write(one, targetOf, ({ topic, subscription }) =>
      demandOperator(mesh).then(() => topics[verb](topic, subscription)),
    );

  /** Adds a subscription's dead letters, the filter that lists them, and its hosts if the registry knows them. */
  async function describe(lag: TopicLag) {
    const { topic, subscription, agent } = lag;
    const capability = subscription.split(".").at(-1)!;
    const letters = { agent: agent ?? topicAgent(topic), capability, state: "dead" as const };
    if (agent) {
      const hosts = mesh.agents
        .list(agent)
        .filter(({ listens }) => listens?.[capability]?.topic === topic);
      return { ...lag, letters, deadLetters: lag.givenUp, hosts: hosts.length };
    }
    // A named subscription's `givenUp` also counts the letters that were retried or discarded.
    const found = await mesh.tasks.search({ ...letters, limit: 1 }).catch(ignoring("UNAUTHORIZED"));
    return { ...lag, letters, deadLetters: found?.total, hosts: undefined };
  }
  const subscriptionsOf = async (topic: string) =>
    Promise.all((await topics.lag(topic)).map(describe));

  /** Reports a failure in the topic's row, so that it hides no other topic. */
  async function rowOf(info: TopicInfo) {
    try {
      return { ...info, subscriptions: await subscriptionsOf(info.topic), problem: undefined };
    } catch (error) {
      return {
        ...info,
        subscriptions: undefined,
        problem: publicError(disclosed(toMeshError(error))).message,
      };
    }
  }

  return {
    "topics/list": read(
      z.object({ q: z.string().default(""), page: pageNumber }),
      async ({ q, page }) => {
        const all = (await topics()).filter(({ topic }) => topic.includes(q));
        const found = paged(all, page);
        return { ...found, rows: await Promise.all(found.rows.map(rowOf)) };
      },
    ),
    "topics/show": read(one.pick({ topic: true }), async ({ topic }) => {
      const info = (await topics()).find((other) => other.topic === topic);
      if (info) return rowOf(info);
      throw new MeshError("NO_TOPIC", `There is no durable topic ${quote(topic)}.`);
    }),
    "topics/subscription": read(one, async ({ topic, subscription }) => {
      const found = (await subscriptionsOf(topic)).find((lag) => lag.subscription === subscription);
      if (found) return found;
      const text = `Topic ${topic} has no subscription ${quote(subscription)}.`;
      throw new MeshError("NO_SUBSCRIPTION", text);
    }),
    "topics/stuck": read(one, async ({ topic, subscription }) => {
      const keys = await topics.stuck(topic, subscription, { limit: MAX_STUCK + 1 });
      return { keys: keys.slice(0, MAX_STUCK), more: keys.length > MAX_STUCK };
    }),
    "topics/pause": change("pause"),
    "topics/resume": change("resume"),
    "topics/remove": change("remove"),
    "topics/rewind": write(
      one.extend({ to: start }),
      targetOf,
      async ({ topic, subscription, to }) => {
        await demandOperator(mesh);
        const info = (await topics()).find((other) => other.topic === topic);
        if (info && to !== "all" && isAhead(to, info)) {
          const text = `Topic ${topic} has no event from that point on, so nothing was rewound.`;
          throw new MeshError("INVALID_INPUT", text);
        }
        await topics.rewind(topic, subscription, to);
      },
    ),
  };
}
