import { MeshError, agent, entity, role, state, topic } from "@plexus/core";
import { forward } from "@plexus/gateway";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { startService } from "../../features/forward/service.ts";
import { silent } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";
import { streamsWith } from "../../support/streams-with.ts";

const SECRET = "combination";
const protection = "confidential";
const open = { input: z.string(), output: z.string() };
const Vault = agent("vault", { protection, capabilities: { open } });
const Codes = state("codes", { protection, schema: z.string() });
const Safe = entity("safe", {
  protection,
  state: z.number(),
  initial: 0,
  events: { opened: z.null() },
  fold: { opened: (count) => count + 1 },
  commands: { open, peek: open },
  partitions: 1,
});
const Alarms = topic("alarms", { schema: z.null(), durable: true });
const durable = { retry: { attempts: 1 } };
const job = { input: z.null(), output: z.void(), durable };
const Desk = agent("desk", {
  capabilities: { task: job, forwarded: job, listener: { on: Alarms, durable } },
});
const Till = entity("till", {
  state: z.null(),
  initial: null,
  events: {},
  fold: {},
  commands: { order: { input: z.null(), output: z.void() } },
  partitions: 1,
});

test("no kind of work stores a confidential answer in the clear, and each retry gets it", async () => {
  const roles = [
    role("vault", { hosts: [Vault, Safe] }),
    role("desk", { hosts: [Desk, Till], calls: [Vault], commands: [Safe], writes: [Codes] }),
  ];
  await using secured = await startSecured(roles, { log: silent });
  const [admin, desk] = [await secured.join("ops", "admin"), await secured.join("desk", "desk")];
  const opened: string[] = [];
  await admin.host(Vault, { open: (text) => (opened.push(text), `${text} opened`) });
  await admin.host(Safe, {
    open: (text, context) => (context.emit("opened", null), `${text} ${context.state}`),
    peek: (text, context) => `${text} ${context.state}`,
  });
  await desk.agents.waitFor(Vault);

  let isMended = false;
  const seen: Record<string, unknown[]> = {};
  async function work(kind: string, mesh = desk): Promise<void> {
    const safe = mesh.get(Safe, kind);
    seen[kind] = [
      await safe.peek(SECRET),
      await safe.open(SECRET),
      await admin.entities.invoke("safe", `${kind}-by-name`, "open", SECRET),
      await mesh.get(Vault).open(`${SECRET} ${kind}`),
      (await mesh.state(Codes).update(kind, (code = "") => code + SECRET))?.value,
    ];
    if (!isMended) throw kind === "command" ? new Error("bug") : new MeshError("CONFLICT", "bug");
    seen[kind].push("done");
  }
  // Its dead letter stores the record of the first call again, with a waiver.
  let attempts = 0;
  async function changing(): Promise<void> {
    await admin.get(Vault).open(`${SECRET} ${++attempts === 2 ? "changed" : "first"}`);
    if (!isMended) throw new Error("bug");
    seen["changing"] = [];
  }
  const { url } = await startService(async ({ host }) => {
    const call = { agent: "vault", capability: "open", input: `${SECRET} forwarded` };
    const { output } = await host("/calls", call);
    if (!isMended) throw new Error("bug");
    seen["forwarded"] = [output];
    return {};
  });
  const graph = new StateGraph({ done: z.boolean().optional() }, { name: "round" })
    .addNode("check", async () => (await work("node", admin), {}))
    .addEdge(START, "check")
    .addEdge("check", END)
    .compile();
  await Promise.all([
    desk.host(Desk, {
      task: () => work("task"),
      listener: () => work("listener"),
      forwarded: forward(url, { calls: [Vault] }),
    }),
    desk.host(Till, { order: () => work("command") }),
    admin.subscribe(Alarms, () => work("subscription", admin), { name: "guard", maxDeliveries: 1 }),
    admin.subscribe(Alarms, changing, { name: "changing", maxDeliveries: 2 }),
    hostGraph(admin, graph),
  ]);
  await admin.submit(Desk, "task", null);
  await admin.submit(Desk, "forwarded", null);
  await admin.publish(Alarms, null);
  await admin.get(Till, "one").order.send(null);
  await expect(remoteGraph(admin, graph).invoke({}, { thread: "t" })).rejects.toThrow("bug");
  const { deadLetters } = admin.tasks;
  await expect.poll(() => deadLetters.list(), { timeout: 30_000 }).toHaveLength(6);
  const creds = await secured.issue("disk", "admin");
  expect(await streamsWith("#follow-up", secured.url, creds)).toContain("plexus-effects~desk");
  expect(await streamsWith(SECRET, secured.url, creds)).toEqual([]);

  isMended = true;
  for (const { id } of await deadLetters.list()) await deadLetters.retry(id);
  await remoteGraph(admin, graph).invoke(null, { thread: "t" });
  // Only a listener keeps what it has read before its write.
  const answers = (kind: string, peeked = 1) => [
    `${SECRET} ${peeked}`,
    `${SECRET} 1`,
    `${SECRET} 1`,
    `${SECRET} ${kind} opened`,
    SECRET,
    "done",
  ];
  await expect
    .poll(() => seen, { timeout: 20_000 })
    .toEqual({
      task: answers("task"),
      listener: answers("listener", 0),
      command: answers("command"),
      subscription: answers("subscription"),
      changing: [],
      node: answers("node"),
      forwarded: [`${SECRET} forwarded opened`],
    });
  expect(opened).toHaveLength(7);
  await expect.poll(() => streamsWith("#follow-up log", secured.url, creds)).not.toEqual([]);
  expect(await streamsWith(SECRET, secured.url, creds)).toEqual([]);
}, 90_000);
