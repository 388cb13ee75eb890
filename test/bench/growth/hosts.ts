import { randomUUID } from "node:crypto";
import { agent, entity, topic } from "@plexus/core";
import { forward } from "@plexus/gateway";
import type { ListenerContext, Mesh, TaskContext } from "@plexus/mesh";
import {
  END,
  START,
  StateGraph,
  append,
  hostGraph,
  remoteGraph,
  type NodeContext,
} from "@plexus/workflow";
import { z } from "zod";
import { listen, models, sideBySide, until, words } from "./parts.ts";

export type Job = () => Promise<unknown>;
type Post = (path: string, body: object) => Promise<void>;

/** Hosts a handler, and returns the job of running it once as a task. */
export async function task(
  mesh: Mesh,
  run: (input: string, context: TaskContext) => Promise<unknown>,
  { input = "", attempts }: { input?: string; attempts?: number } = {},
): Promise<Job> {
  const durable = attempts ? ({ retry: { attempts, first: "5ms", max: "5ms" } } as const) : true;
  const Worker = agent("worker", {
    capabilities: { run: { input: z.any(), output: z.any(), durable } },
  });
  await mesh.host(Worker, { run });
  return async () => (await mesh.submit(Worker, "run", input)).result();
}

const Tickets = topic("tickets.{key}", {
  schema: z.object({ key: z.string(), text: z.string() }),
  durable: true,
});
const Desk = agent("desk", {
  capabilities: {
    take: { on: { topic: Tickets, from: "all" }, durable: { retry: { attempts: 1, wait: 0 } } },
  },
});

/** Hosts a listener. The job publishes an event for each key, and waits until all handlers have ended. */
export async function events(
  mesh: Mesh,
  keys: number,
  handle: (context: ListenerContext) => Promise<unknown>,
): Promise<Job> {
  let ended = 0;
  await mesh.host(Desk, {
    take: async (_, context) => void (await handle(context).finally(() => ended++)),
  });
  return async () => {
    await sideBySide(keys, (i) => mesh.publish(Tickets, { key: `k${i}`, text: words(500) }));
    await until(() => ended >= keys);
  };
}

export const newGraph = () =>
  new StateGraph({ i: z.number(), notes: append(z.string()) }, { name: "job" });

/** Hosts a graph whose only node runs once. */
export async function oneNode(
  mesh: Mesh,
  work: (i: number, context: NodeContext) => Promise<{ notes: string[] } | void>,
) {
  const graph = newGraph()
    .addNode("work", ({ i }, context) => work(i, context))
    .addEdge(START, "work")
    .addEdge("work", END)
    .compile();
  await hostGraph(mesh, graph);
  return remoteGraph(mesh, graph);
}

/** Hosts a task that an HTTP service executes. `post` throws if the host refuses a request. */
export async function forwarded(mesh: Mesh, handle: (post: Post) => Promise<void>): Promise<Job> {
  const service = await listen(async (work) => {
    const { url, token } = JSON.parse(work) as { url: string; token: string };
    const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
    try {
      await handle(async (path, json) => {
        const body = JSON.stringify(json);
        const response = await fetch(url + path, { method: "POST", headers, body });
        const said = await response.text();
        if (!response.ok) throw new Error(said);
      });
      return [200, "application/json", '{"output":0}'];
    } catch (error) {
      return [500, "text/plain", String(error)];
    }
  });
  const Worker = agent("worker", {
    capabilities: { run: { input: z.any(), output: z.any(), durable: true } },
  });
  const run = forward(service, { models: await models(mesh), secret: randomUUID() });
  await mesh.host(Worker, { run });
  return async () => (await mesh.submit(Worker, "run", 0)).result();
}

const Counter = entity("counter", {
  state: z.number(),
  initial: 0,
  events: { added: z.number() },
  fold: { added: (sum, more) => sum + more },
  commands: { add: { input: z.number(), output: z.void() } },
});

/** Hosts an entity, and returns a function that sends it one command. */
export async function counters(mesh: Mesh) {
  await mesh.host(Counter, { add: (more, context) => context.emit("added", more) });
  return (key: string, id: string) => mesh.get(Counter, key).add(1, { id });
}
