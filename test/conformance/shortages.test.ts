// What the rows "absent" and "full" leave out: other sources, and work that must not wait.
import { jetstreamManager } from "@nats-io/jetstream";
import { conversation } from "@plexus/assistant";
import { agent, entity, journal, toMeshError, topic, waitReasonOf } from "@plexus/core";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { Archive, Neighbor } from "./host.ts";

const meshes = useMeshes();
const SOON = { timeout: 20_000 };
const retry = { attempts: 2 };
const Till = entity("till", {
  state: z.number(),
  initial: 0,
  events: { rung: z.null() },
  fold: { rung: (count) => count + 1 },
  commands: { ring: { input: z.null(), output: z.void() } },
  partitions: 1,
});

test("an event waits for an entity that has no host, and its key shows why", async () => {
  const mesh = await meshes.join();
  const Sales = topic("sales", { schema: z.string(), key: (name) => name, durable: true });
  const Clerk = agent("clerk", { capabilities: { book: { on: Sales } } });
  const attempt = Promise.withResolvers<number>();
  await mesh.host(Clerk, {
    async book(key, context) {
      await mesh.get(Till, key).ring(null, { id: "sale", timeout: "2s" });
      attempt.resolve(context.attempt);
    },
  });
  await mesh.publish(Sales, "ada");
  await expect
    .poll(() => mesh.topics.stuck(Sales, "clerk.book"), SOON)
    .toMatchObject([{ key: "ada", state: "postponed", reason: { code: "NO_AGENT" } }]);
  await mesh.host(Till, { ring: (_, context) => context.emit("rung", null) });
  expect(await attempt.promise).toBe(1);
});

test("a listener whose timeout ends while its command has no host uses up no attempt", async () => {
  const mesh = await meshes.join();
  const uses: Record<string, (id: string) => unknown> = {
    entity: (id) => mesh.get(Till, id).ring(null, { id }),
    graph: (id) => remoteGraph(mesh, "audit").invoke({}, { id }),
    assistant: (id) => conversation(mesh, "desk", id).send("Hello", { id }).accepted,
    answer: (id) => Array.fromAsync(conversation(mesh, "desk", id).send("Hello", { id })),
    async hung(id) {
      await Promise.allSettled([mesh.get(Till, id).ring(null, { id, timeout: 100 })]);
      await new Promise(() => undefined);
    },
  };
  const Sales = topic("sales", { schema: z.string(), key: (name) => name, durable: true });
  const durable = { retry: { attempts: 1, first: "30s" } } as const;
  const book = { on: Sales, timeout: "2s", durable } as const;
  await mesh.host(agent("clerk", { capabilities: { book } }), {
    book: async (key) => void (await uses[key]!(key)),
  });
  for (const key of Object.keys(uses)) await mesh.publish(Sales, key);
  const reasons: Record<string, unknown> = {};
  const seen = async () => {
    for (const { key, state, reason } of await mesh.topics.stuck(Sales, "clerk.book"))
      if (state === "postponed") reasons[key] = reason?.code;
    return reasons;
  };
  await expect
    .poll(seen, SOON)
    .toEqual({ entity: "NO_AGENT", graph: "NO_AGENT", assistant: "NO_AGENT", answer: "NO_AGENT" });
  await expect.poll(() => mesh.tasks.deadLetters.list(), SOON).toHaveLength(1);
});

test("a run that a caller awaits fails after the attempts of its node", async () => {
  const mesh = await meshes.join();
  const ask = async () => {
    await mesh.get(Neighbor).ping();
  };
  const graph = new StateGraph({}, { name: "asker" })
    .addNode("ask", ask, { retry })
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
  await using _ = await hostGraph(mesh, graph);
  await expect(remoteGraph(mesh, graph).invoke({})).rejects.toMatchObject({ code: "NO_AGENT" });
});

test("each kind of write to a full stream is a reason to wait", async () => {
  const mesh = await meshes.join();
  const Diary = journal("diary", { events: { noted: z.null() } });
  await mesh.host(Till, { ring: (_, context) => context.emit("rung", null) });
  const writes = [
    () => mesh.publish(Archive, "event"),
    () => mesh.journal(Diary).append("ada", { type: "noted", data: null }),
    () => mesh.get(Till, "ada").ring(null),
    () => mesh.get(Till, "ada").ring.send(null),
  ];
  for (const write of writes) await write();
  await mesh.get(Till, "ada").ring(null);
  const { streams } = await jetstreamManager(await meshes.nats());
  for await (const name of streams.names())
    if (name.startsWith(meshes.name) && !name.endsWith("-tasks"))
      await streams.update(name, { max_bytes: 1, discard: "new" });
  const reasons = writes.map((write) =>
    write().catch((error: unknown) => waitReasonOf(toMeshError(error))),
  );
  expect(await Promise.all(reasons)).toEqual(writes.map(() => "store"));
});
