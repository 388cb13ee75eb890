import { randomUUID } from "node:crypto";
import {
  MODEL_BUCKETS,
  isMeshError,
  type Agent,
  type Entity,
  type Grant,
  type Journal,
  type Right,
  type Topic,
} from "@plexus/core";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect } from "vitest";
import { z } from "zod";
import {
  AGENTS,
  Clearing,
  ENTITIES,
  GRAPHS,
  JOURNALS,
  STATES,
  TOPICS,
  WORKSPACES,
  mapValues,
} from "./contracts.ts";

/** Something that a program does with the library. */
export interface Operation {
  readonly title: string;
  /** The right that is meant for it, then those that include it. */
  readonly rights: readonly Right[];
  /** What it is done to, as in a grant. */
  readonly name: string;
  /** Whether a grant that `only()` has limited suffices. Default: none does. */
  readonly within?: (grant: Grant) => boolean;
  /** @param grant what allows it, if something does */
  run(mesh: Mesh, admin: Mesh, grant: Grant | undefined): Promise<unknown>;
}

export const OPERATIONS: Operation[] = [];

function add(
  verb: string,
  name: string,
  rights: Right[],
  run: Operation["run"],
  within?: Operation["within"],
): void {
  OPERATIONS.push({ title: `${verb} ${name}`, name, rights, run, ...(within && { within }) });
}

const listing = (part: string) => (grant: Grant) => grant.only!.includes(part);

const echo = (input: unknown): unknown => input;
const record = (input: unknown, context: TaskContext) => context.effect("echo", () => input);

async function* count(): AsyncGenerator<number> {
  for (let n = 0; n < 200; n++) yield n; // more than the first credit
}

function ofAgent(contract: Agent): void {
  const { name, capabilities } = contract;
  const handlers = mapValues(capabilities, ({ stream, durable }) => {
    if (stream) return count;
    return durable ? record : echo;
  });
  add("host", name, ["hosts"], (mesh) => mesh.host(contract, handlers as never));
  for (const [key, { durable, stream }] of Object.entries(capabilities)) {
    const call = async ({ agents }: Mesh) => {
      if (stream)
        expect(await Array.fromAsync(agents.invokeStream(name, key, 1))).toHaveLength(200);
      else expect(await agents.invoke(name, key, 1, { budget: { calls: 5 } })).toBe(1);
    };
    add(`call ${key} of`, name, ["calls"], call, listing(key));
    if (!durable) continue;
    const submit = async (mesh: Mesh) => {
      const task = await mesh.submit(contract, key, 1, { tenant: "ada", key: randomUUID() });
      expect(await task.result()).toBe(1);
      expect(await mesh.tasks.get(task.id).result()).toBe(1);
      const later = await mesh.submit(contract, key, 1, { delay: "1h" });
      await later.cancel();
      await expect(later.result()).rejects.toMatchObject({ code: "CANCELED" });
    };
    add(`submit ${key} of`, name, ["submits", "hosts", "deadLetters"], submit, listing(key));
  }
  if (!Object.values(capabilities).some(({ durable }) => durable)) return;
  add(
    "list tasks of",
    name,
    ["reads", "submits", "hosts", "deadLetters"],
    (mesh) => mesh.tasks.list({ agent: name }),
    () => true,
  );
}

function note(n: number, context: { emit(event: string, n: number): void }): number {
  context.emit("noted", n);
  return n;
}

function ofEntity(contract: Entity): void {
  const { name, commands } = contract;
  const [first = ""] = Object.keys(commands);
  add("host", name, ["hosts"], (mesh) =>
    mesh.host(contract, mapValues(commands, () => note) as never),
  );
  for (const key of Object.keys(commands)) {
    const command = async (mesh: Mesh) => expect(await mesh.get(contract, "k")[key]!(1)).toBe(1);
    add(`command ${key} of`, name, ["commands"], command, listing(key));
  }
  add("send to", name, ["commands"], async (mesh) => {
    expect(await (await mesh.get(contract, "k")[first]!.send(1)).result()).toBe(1);
  });
  add("read the history of", name, ["reads", "commands", "follows", "hosts"], (mesh) =>
    Array.fromAsync(mesh.entities.history(name, "k")),
  );
  add("read the state of", name, ["reads", "commands", "follows", "hosts"], (mesh) =>
    mesh.entities.state(name, "k"),
  );
  ofSource(contract);
}

function ofSource(source: Entity | Journal): void {
  add("store a projection of", source.name, ["follows"], async (mesh, _, grant) => {
    const spec = { name: grant?.follower ?? "sum", initial: 0, on: {}, store: "bucket" } as const;
    await using projection = await mesh.project(source, spec);
    await projection.caughtUp;
  });
}

function ofTopic(topic: Topic): void {
  const { name, parameters, durable } = topic;
  const event = Object.fromEntries(parameters.map((one) => [one, "x"]));
  add(
    "publish",
    name,
    ["publishes"],
    (mesh, _, grant) => mesh.publish(topic, { ...event, ...grant?.where }),
    () => true,
  );
  if (parameters.length > 0)
    add("publish any", name, ["publishes"], (mesh) => mesh.publish(topic, event));
  const hear = (options: (mesh: Mesh) => object) => async (mesh: Mesh, admin: Mesh) => {
    let heard = false;
    await using _ = await mesh.subscribe(topic, () => void (heard = true), options(mesh));
    // Again and again: the other brokers of a cluster learn of a live subscription a moment later.
    await expect.poll(async () => heard || admin.publish(topic, event)).toBe(true);
  };
  add(
    "listen to",
    name,
    ["subscribes"],
    hear(() => ({})),
  );
  if (!durable) return;
  add(
    "replay",
    name,
    ["subscribes"],
    hear(() => ({ from: "all", where: event })),
  );
  add(
    "subscribe by name to",
    name,
    ["subscribes"],
    hear((mesh) => ({ name: mesh.client, from: "new" })),
  );
  add("read the last of", name, ["subscribes"], (mesh) => mesh.topics.last(topic));
}

function ofGraph(name: string): void {
  const graph = new StateGraph({ n: z.number() }, { name })
    .addNode("add", ({ n }) => ({ n: n + 1 }))
    .addEdge(START, "add")
    .addEdge("add", END)
    .compile();
  add("host", `workflow-${name}`, ["hosts"], (mesh) => hostGraph(mesh, graph));
  add("run", `workflow-${name}`, ["runs"], async (mesh) => {
    const [remote, thread] = [remoteGraph(mesh, graph), randomUUID()];
    expect(await remote.invoke({ n: 1 }, { thread })).toMatchObject({ output: { n: 2 } });
    expect(await Array.fromAsync(remote.stream({ n: 1 }, { mode: "values" }))).not.toEqual([]);
    expect(await remote.getStateHistory(thread)).not.toEqual([]);
  });
}

function ofJournal(journal: Journal): void {
  const { name } = journal;
  const append = (mesh: Mesh) => mesh.journal(journal).append("k", { type: "noted", data: 1 });
  const follow = async (mesh: Mesh, admin: Mesh, options: object) => {
    let heard = false;
    await using _ = await mesh.journal(journal).follow(() => void (heard = true), options);
    await append(admin);
    await expect.poll(() => heard).toBe(true);
  };
  add("append to", name, ["writes"], append);
  add("read", name, ["reads", "writes", "follows", "compacts"], async (mesh, admin) => {
    await follow(mesh, admin, {});
    expect(await Array.fromAsync(mesh.journal(journal).read())).not.toEqual([]);
  });
  add("follow by name", name, ["follows"], (mesh, admin) => follow(mesh, admin, { name: "sum" }));
  ofSource(journal);
}

for (const one of AGENTS) ofAgent(one);
for (const one of ENTITIES) ofEntity(one);
for (const one of TOPICS) ofTopic(one);
for (const one of GRAPHS) ofGraph(one);
for (const one of JOURNALS) ofJournal(one);
for (const state of STATES) {
  add("set", state.name, ["writes"], (mesh) => mesh.state(state).set("k", 1));
  add("watch", state.name, ["reads", "writes"], async (mesh) => {
    await mesh.state(state).get("k");
    await mesh.state(state).watch(() => undefined);
  });
}
for (const { name } of [{ name: "notes" }, ...MODEL_BUCKETS]) {
  add("put into", name, ["writes"], (mesh) => mesh.bucket(name).put("a.b", 1));
  add("watch", name, ["reads", "writes"], (mesh) => mesh.bucket(name).watch(() => undefined));
}
for (const name of ["books/2026", "till"]) {
  add("lock", name, ["locks"], async (mesh) =>
    (await mesh.lock(name, { intent: "test" })).release(),
  );
  add("lease", name, ["leases"], async (mesh) =>
    (await mesh.lease(name, { wait: "30s" })).release(),
  );
}
ofWorkspaces();
ofOperators();

function ofWorkspaces(): void {
  add("host", WORKSPACES, ["hosts"], (mesh) => mesh.hostWorkspaces());
  add("edit", WORKSPACES, ["writes"], (mesh) => mesh.workspace("w").write(randomUUID(), "text"));
  add("read", WORKSPACES, ["reads", "writes"], async (mesh) =>
    expect((await mesh.workspace("w").read("seed")).text).toBe("text"),
  );
  add(
    "vote in",
    WORKSPACES,
    ["writes", "commands"],
    async (mesh) => {
      const answer = await mesh.entities
        .invoke(WORKSPACES, "w", "ballot", {})
        .catch((error: unknown) => error);
      if (!isMeshError(answer, "INVALID_INPUT")) throw answer; // else the host has seen it
    },
    listing("ballot"),
  );
}

function ofOperators(): void {
  add("operate", "halt", ["operates"], async (mesh) => {
    await mesh.halt(mesh.client);
    await mesh.resume(mesh.client);
  });
  add("operate", "inspect", ["operates"], async (mesh) => {
    expect(await mesh.journals.list()).toHaveLength(JOURNALS.length);
    await Promise.all([mesh.topics.list(), mesh.locks(), mesh.agents.balance(Clearing)]);
  });
}

async function decide(mesh: Mesh): Promise<void> {
  const voters = { one: () => "yes" };
  expect((await mesh.decide("Buy?", { topic: "large-orders", voters })).value).toBe("yes");
}

add("decide", "large-orders", ["decides"], decide);
