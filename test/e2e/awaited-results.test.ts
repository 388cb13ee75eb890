import { readFile } from "node:fs/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect, credsAuthenticator, type NatsConnection } from "@nats-io/transport-node";
import { MeshError, agent, entity, role, topic } from "@plexus/core";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { Command, END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, useMeshes } from "../support/mesh.ts";
import { startSecured } from "../support/secured.ts";
import { warningLog } from "../support/stored-events.ts";

const meshes = useMeshes();
const tasks = { results: "2s" } as const;
const once = { retry: { attempts: 1 } };
const print = { input: z.string(), output: z.string(), durable: once };
const Printer = agent("printer", { forgettable: true, capabilities: { print } });
const Desk = agent("desk", { capabilities: { work: { ...print, output: z.string().min(1) } } });
const LARGE = 1_500_000;

/** Hosts a printer that numbers its jobs, so that a result shows which execution it is from. */
async function startPrinter(mesh: Mesh, contract: typeof Printer = Printer) {
  const jobs: { readonly id: string; readonly text: string }[] = [];
  await mesh.host(contract, {
    print(text, { id }) {
      jobs.push({ id, text });
      if (text.startsWith("jam")) throw new MeshError("INVALID_INPUT", "The paper is jammed.");
      return `${text} ${jobs.filter((one) => one.text === text).length}`.padEnd(
        text.startsWith("large") ? LARGE : 0,
      );
    },
  });
  const stateOf = (id: string) =>
    mesh.tasks
      .get(id)
      .status()
      .catch((error: MeshError) => error.code);
  return {
    texts: () => jobs.map(({ text }) => text).toSorted(),
    expired: () =>
      expect
        .poll(() => Promise.all(jobs.map(({ id }) => stateOf(id))), { timeout: 20_000 })
        .toEqual(jobs.map(() => "NO_TASK")),
  };
}

async function printed(mesh: Mesh, text: string, about?: string): Promise<string> {
  const task = await mesh.submit(Printer, "print", text, { key: text, ...(about && { about }) });
  return task.result();
}

async function recordsIn(nats: NatsConnection, stream: string): Promise<string[]> {
  const { streams } = await jetstreamManager(nats);
  const { last_seq: length } = (await streams.info(stream)).state;
  const all = Array.from({ length }, (_, at) => streams.getMessage(stream, { seq: at + 1 }));
  return (await Promise.all(all)).map((message) => message!.string());
}

const bug = () => new MeshError("INVALID_INPUT", "a bug");
const letters = (mesh: Mesh) => mesh.tasks.deadLetters.list();

test("every kind of work keeps an awaited result while it is a dead letter", async () => {
  const log = warningLog();
  const mesh = await meshes.join({ log });
  const printer = await startPrinter(mesh);
  const Posters = topic("posters", { schema: z.string(), durable: true });
  const Shop = agent("shop", { capabilities: { take: { on: Posters, durable: once } } });
  const Till = entity("till", {
    partitions: 1,
    state: z.null(),
    initial: null,
    events: {},
    fold: {},
    commands: { order: { input: z.null(), output: z.void() } },
  });
  let isMended = false;
  const seen: string[] = [];
  async function work(kind: string, context: Pick<TaskContext, "effect">): Promise<string> {
    await context.effect("before", () => kind);
    const [small, large] = [await printed(mesh, kind), await printed(mesh, `large ${kind}`)];
    if (!isMended) throw kind === "command" ? new Error("a bug") : bug();
    seen.push(`${await context.effect("after", () => small)}, ${large.trim()}, ${large.length}`);
    return kind;
  }
  const graph = new StateGraph({ done: z.string().optional() }, { name: "flyer" })
    .addNode("print", async (_, context) => ({ done: await work("node", context) }))
    .addEdge(START, "print")
    .addEdge("print", END)
    .compile();
  await Promise.all([
    mesh.host(Desk, { work }),
    mesh.host(Shop, { take: (_, context) => work("listener", context) }),
    mesh.host(Till, { order: async (_, context) => void (await work("command", context)) }),
    mesh.subscribe(Posters, async (_, context) => void (await work("subscription", context)), {
      name: "archive",
      maxDeliveries: 1,
    }),
    hostGraph(mesh, graph),
  ]);
  await mesh.submit(Desk, "work", "task");
  await mesh.publish(Posters, "poster");
  await mesh.get(Till, "one").order.send(null);
  await expect(remoteGraph(mesh, graph).invoke({}, { thread: "t" })).rejects.toThrow("a bug");
  await expect.poll(() => letters(mesh), { timeout: 30_000 }).toHaveLength(4);
  await mesh.prune(tasks); // not earlier, because a busy machine needs longer to read a large result
  await printer.expired();

  isMended = true;
  for (const { id } of await letters(mesh)) await mesh.tasks.deadLetters.retry(id);
  await remoteGraph(mesh, graph).invoke(null, { thread: "t" });
  const kinds = ["command", "listener", "node", "subscription", "task"];
  await expect
    .poll(() => seen.toSorted(), { timeout: 20_000 })
    .toEqual(kinds.map((kind) => `${kind} 1, large ${kind} 1, ${LARGE}`));
  expect(printer.texts()).toHaveLength(10);
  expect(log.warnings.filter((text) => /not kept|submitted again/.test(text))).toEqual([]);
}, 90_000);

test("a result stays through a node's question, a host's end, and a refused output", async () => {
  const [mesh, first] = [await meshes.join({ tasks }), await meshes.join({ tasks })];
  const printer = await startPrinter(mesh);
  const graph = new StateGraph({ proof: z.string().optional() }, { name: "proof" })
    .addNode("check", async (_, context) => {
      const proof = await printed(mesh, "proof");
      context.interrupt("Is it right?");
      return { proof };
    })
    .addEdge(START, "check")
    .addEdge("check", END)
    .compile();
  await hostGraph(mesh, graph);
  await remoteGraph(mesh, graph).invoke({}, { thread: "t" });
  const Slow = agent("slow", { capabilities: { work: print } });
  const hanging = async (text: string) => (
    await printed(first, text),
    new Promise<never>(() => {})
  );
  await first.host(Slow, { work: hanging }, { drainTimeout: 1 });
  const slow = await mesh.submit(Slow, "work", "slow");
  let isMended = false;
  await mesh.host(Desk, { work: async (text) => (await printed(mesh, text)).repeat(+isMended) });
  const refused = await mesh.submit(Desk, "work", "refused");
  await expect(refused.result()).rejects.toMatchObject({ code: "INVALID_OUTPUT" });
  await expect.poll(printer.texts).toHaveLength(3);
  await printer.expired();
  await first.close();

  isMended = true;
  await mesh.host(Slow, { work: (text) => printed(mesh, text) });
  expect(await slow.result()).toBe("slow 1");
  expect(await (await mesh.tasks.deadLetters.retry(refused.id)).result()).toBe("refused 1");
  const answer = new Command({ resume: true });
  expect(await remoteGraph(mesh, graph).invoke(answer, { thread: "t" })).toMatchObject({
    output: { proof: "proof 1" },
  });
}, 60_000);

test("a caught failure stays, a passed-on one is tried anew, and a forgotten result is gone", async () => {
  const mesh = await meshes.join();
  const printer = await startPrinter(mesh);
  let isMended = false;
  await mesh.host(Desk, {
    async work(text) {
      const printing = printed(mesh, text, text.endsWith("ada") ? "ada" : undefined);
      const result = await printing.catch((cause: MeshError) => {
        if (text === "jam, passed on") throw new Error("No print.", { cause });
        return cause.code;
      });
      if (!isMended) throw bug();
      return result.trim();
    },
  });
  const texts = ["jam, caught", "jam, passed on", "for ada", "large for ada"];
  const parents = await Promise.all(texts.map((text) => mesh.submit(Desk, "work", text)));
  await Promise.allSettled(parents.map((task) => task.result()));
  await mesh.prune(tasks);
  await printer.expired();

  isMended = true;
  const again = async ({ id }: { id: string }) =>
    (await mesh.tasks.deadLetters.retry(id)).result().catch(() => "failed");
  expect(await Promise.all(parents.slice(0, 2).map(again))).toEqual(["INVALID_INPUT", "failed"]);
  expect(printer.texts().filter((text) => text.startsWith("jam"))).toEqual([
    "jam, caught",
    "jam, passed on",
    "jam, passed on",
  ]);
  await mesh.forget("ada");
  expect(await Promise.all(parents.slice(2).map(again))).toEqual(["FORGOTTEN", "FORGOTTEN"]);
}, 60_000);

test("a handler that succeeds stores no copy", async () => {
  const mesh = await meshes.join();
  await startPrinter(mesh);
  await mesh.host(Desk, { work: (text) => printed(mesh, text) });
  expect(await (await mesh.submit(Desk, "work", "quick")).result()).toBe("quick 1");
  const stored = await recordsIn(await meshes.nats(), `${meshes.name}-effects`);
  expect(stored.join()).not.toContain("#follow-up result");
});

test("a confidential result stays encrypted in the records of a role that only submits", async () => {
  const Vault = agent("printer", { protection: "confidential", capabilities: { print } });
  const roles = [
    role("vault", { hosts: [Vault] }),
    role("desk", { hosts: [Desk], submits: [Vault] }),
  ];
  await using secured = await startSecured(roles, { log: silent });
  const [admin, desk] = [await secured.join("ops", "admin"), await secured.join("desk", "desk")];
  const printer = await startPrinter(admin, Vault);
  await admin.prune({ results: "2s" });
  let isMended = false;
  await desk.host(Desk, {
    async work(_, context) {
      const submit = () => desk.submit(Vault, "print", "the combination", { key: "one" });
      const id = await context.effect(["submit"], async () => (await submit()).id);
      const results = [await desk.tasks.get(id).result(), await (await submit()).result()];
      if (!isMended) throw bug();
      return results.join();
    },
  });
  const task = await admin.submit(Desk, "work", "");
  await expect(task.result()).rejects.toThrow("a bug");
  const authenticator = credsAuthenticator(await readFile(await secured.issue("disk", "admin")));
  const nats = await connect({ servers: secured.url, authenticator });
  const stored = await recordsIn(nats, "plexus-effects~desk");
  await nats.close();
  expect(stored.join()).toContain("#follow-up result");
  expect(stored.join()).not.toContain("combination");
  await printer.expired();

  isMended = true;
  const retried = await admin.tasks.deadLetters.retry(task.id);
  expect(await retried.result()).toBe("the combination 1,the combination 1");
}, 60_000);
