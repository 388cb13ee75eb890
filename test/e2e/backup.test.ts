import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { agent, entity, role, state } from "@plexus/core";
import { connect, type Mesh } from "@plexus/mesh";
import { startBroker, startCluster } from "@plexus/testing";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { afterAll, beforeAll, expect, test } from "vitest";
import { z } from "zod";
import { plexus } from "../support/cli.ts";
import { Visits, seen } from "../support/forgettable.ts";
import { silent } from "../support/mesh.ts";
import { deployment, useModels } from "../support/models.ts";
import { startSecured } from "../support/secured.ts";
import { sized } from "../support/size.ts";
import { scaled } from "../support/time.ts";

const models = useModels();
const PATIENT = { timeout: 60_000, interval: 100 };
const BRIEF = { drainTimeout: 100 };
const ADA = { subject: "ada", scopes: ["call:desk.*"] };
let home: string;
beforeAll(async () => void (home = await mkdtemp(join(tmpdir(), "plexus-backup-"))));
afterAll(() => rm(home, { recursive: true, force: true }));

const durable = { ackWait: scaled(2_000) } as const;
const Desk = agent("desk", {
  capabilities: {
    echo: { input: z.string(), output: z.string(), durable },
    refund: { input: z.string(), output: z.string(), durable },
    tick: { input: z.string(), output: z.null(), durable },
  },
});
const Till = entity("till", {
  partitions: 1,
  lease: scaled(2_000),
  state: z.array(z.number()),
  initial: [],
  events: { paid: z.number() },
  fold: { paid: (all, one) => [...all, one] },
  commands: {
    pay: { input: z.number(), output: z.null() },
    read: { input: z.null(), output: z.array(z.number()) },
  },
});
const Count = state("count", { schema: z.number() });
const review = new StateGraph({ approved: z.boolean().optional() }, { name: "review" })
  .addNode("ask", (_, ctx) => ({ approved: ctx.interrupt("Publish it?", z.boolean()) }))
  .addEdge(START, "ask")
  .addEdge("ask", END)
  .compile();
const shop = role("shop", {
  hosts: [Desk, Till, review, "workspaces"],
  submits: [Desk],
  schedules: [Desk],
  commands: [Till],
  runs: [review],
  writes: [Count, Visits, "workspaces"],
  operates: ["questions", "tokens"],
  models: true,
});

/** Hosts all of the shop. */
async function serve(mesh: Mesh) {
  const done = { quotes: 0, ticks: 0 };
  await mesh.host(
    Desk,
    {
      echo: (text) => text,
      tick: () => (done.ticks++, null),
      async refund(key, context) {
        const quote = await context.effect("quote", () => `quote ${++done.quotes} of ${mesh.name}`);
        const { signal } = context;
        const { by } = await mesh.questions.ask("Refund?", { schema: z.boolean(), key, signal });
        return `${quote}, approved by ${by}`;
      },
    },
    BRIEF,
  );
  await mesh.host(
    Till,
    {
      pay: (amount, context) => (context.emit("paid", amount), null),
      read: (_, context) => context.state,
    },
    BRIEF,
  );
  await hostGraph(mesh, review, { ...BRIEF, lease: scaled(2_000) });
  await mesh.hostWorkspaces();
  const server = await models.server();
  server.always({ kind: "reply", text: "Hi", usage: { inputTokens: 1, outputTokens: 99 } });
  const llm = await models.open({
    fleet: mesh,
    budgets: { mesh: { tokens: 350 } },
    groups: { default: { deployments: [deployment(server)] } },
  });
  return { done, llm, spend: () => llm.generate("desk", { prompt: "Hello", maxTokens: 99 }) };
}

const open = async (of: Mesh) => (await of.questions.list()).questions;

/** Gives a mesh work of every kind, and backs it up while more arrives. Resolves with what checks the restored one. */
async function backUpUnderLoad(mesh: Mesh, backUp: () => Promise<void>) {
  const { llm, spend } = await serve(mesh);
  const large = randomBytes(sized(600_000, 1_000_000)).toString("hex"); // more than a message holds
  const file = randomBytes(200_000).toString("hex");
  await remoteGraph(mesh, review).invoke({}, { thread: "post" });
  const refund = await mesh.submit(Desk, "refund", "order-1");
  await expect.poll(() => open(mesh), PATIENT).toHaveLength(2);
  await mesh.workspace("docs", { agent: "ann" }).write("a.txt", file, { message: "begin" });
  await mesh.journal(Visits).append("ada", seen("reception"));
  await spend();
  await spend();
  await llm[Symbol.asyncDispose]();
  await mesh.schedules.set("beat", { every: "1s", agent: Desk, capability: "tick", input: "" });
  const result = await mesh.submit(Desk, "echo", large);
  await result.result();
  const tomorrow = await mesh.submit(Desk, "echo", "later", { delay: "24h" });
  const { dueAt } = await tomorrow.status();
  expect(dueAt).toBeGreaterThan(Date.now());
  const soon = await mesh.submit(Desk, "echo", large, { delay: "8s" });

  const confirmed: string[] = [];
  const ended = new AbortController();
  const load = (async () => {
    for (let n = 0; !ended.signal.aborted; n++) {
      const [task] = await Promise.all([
        mesh.submit(Desk, "echo", `load ${n}`, n % 2 ? { delay: n % 50 } : {}),
        mesh.get(Till, "main").pay.send(n),
        mesh.state(Count).set("load", n),
      ]);
      confirmed.push(task.id);
      await new Promise((resolve) => setTimeout(resolve, sized(50, 10)));
    }
  })();
  await expect.poll(() => confirmed.length, PATIENT).toBeGreaterThan(20);
  const before = [...confirmed];
  await backUp().finally(() => ended.abort());
  await load;
  expect(confirmed.length).toBeGreaterThan(before.length);

  return async (next: Mesh): Promise<void> => {
    const { done, spend: spendMore } = await serve(next);
    const resultOf = (id: string) => next.tasks.get(id).result();
    expect(await Promise.all(before.map(resultOf))).toEqual(before.map((_, n) => `load ${n}`));
    expect((await next.state(Count).get("load"))?.value).toBeGreaterThanOrEqual(before.length - 1);
    const till = next.get(Till, "main");
    await (await till.pay.send(-1)).result();
    const paid = await till.read(null);
    expect(paid).toEqual([...paid.slice(1).keys(), -1]); // each once, and in order
    expect(paid.length).toBeGreaterThan(before.length);

    const questions = await open(next);
    expect(questions).toHaveLength(2);
    for (const { id } of questions) await next.questions.answer(id, true, { by: next.name });
    expect(await resultOf(refund.id)).toBe(`quote 1 of ${mesh.name}, approved by ${next.name}`);
    expect(done.quotes).toBe(0);
    await expect
      .poll(() => remoteGraph(next, review).getState("post"), PATIENT)
      .toMatchObject({ values: { approved: true } });

    expect((await resultOf(soon.id)) === large).toBe(true);
    expect((await resultOf(result.id)) === large).toBe(true);
    expect(await next.tasks.get(tomorrow.id).status()).toMatchObject({ state: "submitted", dueAt });
    await expect.poll(() => done.ticks, PATIENT).toBeGreaterThan(1);
    expect((await next.workspace("docs", { agent: "bob" }).read("a.txt")).text === file).toBe(true);
    const visits = await Array.fromAsync(next.journal(Visits).read());
    expect(visits).toMatchObject([{ key: "ada", data: "reception" }]);
    await spendMore();
    await expect(spendMore()).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
  };
}

async function succeeds(...args: string[]) {
  const result = await plexus(args);
  expect(result.code === 0 ? "" : result.stderr + result.stdout).toBe("");
  return result;
}

const joinAs = (name: string, servers: string, more = {}) =>
  connect({ servers, name, http: false, log: silent, ...more });

test("a mesh that is backed up under load continues on a cluster, after its broker is destroyed", async () => {
  const folder = join(home, "plain");
  await using broker = await startBroker();
  await using first = await joinAs("first", broker.url);
  const { token } = await first.tokens.issue(ADA);
  const continues = await backUpUnderLoad(first, async () => {
    const { stdout, stderr } = await succeeds("backup", folder, "--server", broker.url);
    expect(stdout).toMatch(/^Mesh plexus is backed up in .*, and verified: \d+ streams, \d+ MiB/);
    expect(stdout).toContain("plexus forget does not reach it");
    expect(stderr).toMatch(/^backup: stream 1 of \d+ [^]*^verify: /m);
  });
  await broker[Symbol.asyncDispose]();
  await first.close();
  expect((await succeeds("restore", folder, "--check")).stdout).toContain("is whole");

  await using cluster = await startCluster();
  const restored = await succeeds(
    "restore",
    folder,
    "--server",
    cluster.url,
    "--keep-sessions",
    "--json",
  );
  expect(JSON.parse(restored.stdout)).toMatchObject({ mesh: "plexus", server: broker.version });
  expect(restored.stderr).toMatch(/^Sessions that were revoked since .* are valid again/m);
  const again = await plexus(["restore", folder, "--server", cluster.url]);
  expect(again).toMatchObject({ code: 1, stderr: expect.stringContaining("already holds mesh") });
  const monitor = ["--monitor", cluster.brokers[0]!.monitorUrl];
  const doctor = await succeeds("doctor", "--server", cluster.url, ...monitor);
  expect(doctor.stdout).toMatch(/^ok +replicas/m);
  await using second = await joinAs("second", cluster.url);
  expect(await second.tokens.verify(token)).toMatchObject(ADA);
  await continues(second);
}, 300_000);

test("a secured mesh continues elsewhere, too, with an admin's credentials and its authority", async () => {
  const folder = join(home, "secured");
  await using secured = await startSecured([shop], { protection: "confidential", log: silent });
  const { authority, url } = secured;
  const admin = ["--creds", authority.fileOf("admin")];
  const first = await secured.join("first", "shop");
  const refused = await plexus([
    "backup",
    folder,
    "--server",
    url,
    "--creds",
    authority.fileOf("first"),
  ]);
  expect(refused).toMatchObject({ code: 4, stderr: expect.stringContaining("of an admin") });
  const { token, refreshToken } = await first.tokens.issue(ADA);
  const continues = await backUpUnderLoad(first, async () => {
    const { stdout } = await succeeds("backup", folder, "--server", url, ...admin);
    expect(stdout).toContain("The authority's folder is not in it");
  });
  await secured.brokers[0]!.kill();
  await Promise.all([first.close(), secured.admin.close(), secured.steward[Symbol.asyncDispose]()]);

  const config = (index: number) => secured.configOf(index + 1);
  await using target = await (sized(false, true)
    ? startCluster({ config })
    : startBroker({ config: config(0) }));
  const push = ["auth", "push", "--dir", authority.folder.path, "--server", target.url];
  await succeeds(...push, "--account-only");
  await succeeds("restore", folder, "--server", target.url, ...admin);
  await succeeds(...push);
  await using second = await joinAs("second", target.url, {
    creds: await secured.issue("second", "shop"),
  });
  const { tokens } = second;
  await expect(tokens.verify(token)).rejects.toMatchObject({ details: { token: "invalid" } });
  await expect(tokens.refresh(refreshToken)).rejects.toMatchObject({
    details: { token: "invalid" },
  });
  expect(await tokens.verify((await tokens.issue(ADA)).token)).toMatchObject(ADA);
  expect(await tokens.list()).toHaveLength(1);
  await continues(second);
  await succeeds("audit", "verify", "--server", target.url, ...admin);
}, 300_000);

test("the doctor finds a new cluster that was started on a single broker's store", async () => {
  const storeDir = join(home, "store");
  await using single = await startBroker({ storeDir });
  await using mesh = await joinAs("first", single.url);
  await mesh.state(Count).set("kept", 1);
  await mesh.close();
  await single.stop();
  await using cluster = await startCluster({
    config: (index) => (index === 0 ? { jetstream: { store_dir: storeDir } } : {}),
  });
  const { url, monitorUrl } = cluster.brokers[0]!;
  const { code, stdout } = await plexus(["doctor", "--server", url, "--monitor", monitorUrl]);
  expect(stdout).toMatch(/^problem +store folder .* deletes them 30 s after its start\n.*Stop/m);
  expect(code).toBe(1);
});
