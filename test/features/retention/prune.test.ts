import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { DiscardPolicy, jetstreamManager } from "@nats-io/jetstream";
import { connect, credsAuthenticator } from "@nats-io/transport-node";
import { ADMIN, agent, journal, role, sleep } from "@plexus/core";
import { budgetBucket, listBudgets, openModels } from "@plexus/llm";
import {
  provision,
  verifyAuditExport,
  type ConnectOptions,
  type Mesh,
  type PruneReport,
  type Retention,
} from "@plexus/mesh";
import { startModelServer } from "@plexus/testing";
import { Command, END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { plexus } from "../../support/cli.ts";
import { inTurn, silent, upTo, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const meshes = useMeshes();
const Mailer = agent("mailer", {
  capabilities: { send: { input: z.string(), output: z.string(), durable: true } },
});

/** Counts its runs on a thread, and asks if it is told to. */
const counter = (name = "count", forgettable = false) =>
  new StateGraph(
    { runs: z.number().default(0), ask: z.boolean().default(false), text: z.string().default("") },
    { name, forgettable },
  )
    .addNode("count", ({ runs, ask }, context) => {
      if (ask) context.interrupt("May I?");
      return { runs: runs + 1 };
    })
    .addEdge(START, "count")
    .addEdge("count", END)
    .compile();

const deleted = ({ places }: PruneReport) =>
  Object.fromEntries(places.map(({ name, deleted: count, problem }) => [name, problem ?? count]));
const streams = async () => (await jetstreamManager(await meshes.nats())).streams;

const note = async (mesh: Mesh, target: string): Promise<void> => {
  mesh.audit.record({ action: "note", target });
  await mesh.audit.flush();
};

/** The subjects of a stream of the test's mesh, without those of partitions. */
async function subjectsOf(stream: string): Promise<string[]> {
  const name = stream.replace("%", meshes.name);
  const { state } = await (await streams()).info(name, { subjects_filter: ">" });
  return Object.keys(state.subjects ?? {}).filter((one) => !/\.=(e|o\.[tw])$/.test(one));
}

describe("threads", () => {
  test("those that have ended go with all their subjects, and young, waiting and unnamed ones stay", async () => {
    const mesh = await meshes.join();
    const [graph, other] = [counter("count", true), counter("other")];
    await Promise.all([hostGraph(mesh, graph), hostGraph(mesh, other)]);
    const remote = remoteGraph(mesh, graph);
    const long = "é".repeat(90);
    await Promise.all(["a", "b.c", long].map((thread) => remote.invoke({}, { thread })));
    await remote.invoke({ text: "x".repeat(200_000) }, { thread: "large" });
    await remote.fork("a", { to: "fork" });
    await remote.invoke({ ask: true }, { thread: "waits" });
    await remoteGraph(mesh, other).invoke({}, { thread: "a" });
    const admin = await meshes.join();
    const before = await subjectsOf("%-journal");

    expect(deleted(await admin.prune({ threads: "1h" }))).toEqual({ count: 0, other: 0 });
    const policy = { threads: { "*": "0s", other: "forever" } } as const;
    expect(deleted(await admin.prune(policy, { dryRun: true }))).toEqual({ count: 5 });
    expect(await subjectsOf("%-journal")).toEqual(before);
    expect(deleted(await admin.prune(policy))).toEqual({ count: 5 });

    const left = (await subjectsOf("%-journal")).map((one) => one.split(".").at(-1)!);
    expect(left.toSorted()).toEqual(["a", "waits"]);
    expect(await subjectsOf("KV_%-keys~agent~workflow-count")).toHaveLength(1);
    await expect(remote.getState("a")).rejects.toMatchObject({ code: "NO_RUN" });
    expect((await remote.invoke({}, { thread: "a" })).output).toMatchObject({ runs: 1 });
    expect((await remoteGraph(admin, graph).getState("a")).values).toMatchObject({ runs: 1 });
    const answered = await remote.invoke(new Command({ resume: true }), { thread: "waits" });
    expect(answered.status).toBe("completed");
  });

  test("a thread that gets a run while it is pruned is whole or new, never cut", async () => {
    const [mesh, admin] = [await meshes.join(), await meshes.join()];
    const graph = counter();
    await hostGraph(mesh, graph);
    const remote = remoteGraph(mesh, graph);
    const threads = upTo(4).map(String);
    await Promise.all(threads.map((thread) => remote.invoke({}, { thread })));
    const state = { pruning: true };
    const running = threads.map(async (thread) => {
      for (let runs = 1; state.pruning;) {
        const { output } = await remote.invoke({}, { thread });
        expect([1, runs + 1]).toContain(output.runs);
        runs = output.runs;
        await sleep(Math.random() * 50); // so that the pruning finds some of them at rest
      }
    });
    await inTurn(upTo(3), () => admin.prune({ threads: "0s" })).finally(
      () => (state.pruning = false),
    );
    await Promise.all(running);
    await inTurn(threads, async (thread) => {
      await remote.invoke({}, { thread });
      expect((await remote.getStateHistory(thread)).length).toBeGreaterThan(0);
    });
  });

  test("one is deleted by its name once its run has ended, also without a host", async () => {
    const mesh = await meshes.join();
    const graph = counter();
    const hosted = await hostGraph(mesh, graph);
    const remote = remoteGraph(mesh, graph);
    await remote.invoke({ ask: true }, { thread: "order 7" });
    await remote.invoke({}, { thread: "order 8" });
    await expect(remote.delete("order 7")).rejects.toThrow("has not ended. Cancel it");
    await remote.cancel("order 7");
    expect([await remote.delete("order 7"), await remote.delete("order 7")]).toEqual([true, false]);
    await hosted.drain();
    const where = ["--server", meshes.broker.url, "--mesh", meshes.name];
    const command = () => plexus(["workflow", "delete", "count", "order 8", ...where]);
    expect([(await command()).code, (await command()).code]).toEqual([0, 3]);
    expect(await subjectsOf("%-journal")).toEqual([]);
    await hostGraph(mesh, graph);
    expect((await remote.invoke({}, { thread: "order 7" })).output.runs).toBe(1);
  });

  test("the command frees a full store, and runs go on", async () => {
    const mesh = await meshes.join();
    const graph = counter();
    await hostGraph(mesh, graph);
    const remote = remoteGraph(mesh, graph);
    await Promise.all(upTo(6).map(() => remote.invoke({ text: "x".repeat(20_000) })));
    const [all, stream] = [await streams(), `${meshes.name}-journal`];
    const max_bytes = (await all.info(stream)).state.bytes + 10;
    await all.update(stream, { max_bytes, discard: DiscardPolicy.New });
    await expect(remote.invoke({})).rejects.toMatchObject({ code: "LIMIT_EXCEEDED" });

    const prune = (...args: string[]) =>
      plexus(["prune", "--server", meshes.broker.url, "--mesh", meshes.name, ...args]);
    expect((await prune("--threads", "0s")).stderr).toContain("confirm with --yes");
    expect((await prune("--threads", "30", "--yes")).stderr).toContain("an age with its unit");
    expect((await prune("--threads", "0s", "--dry-run")).stdout).toMatch(/threads +count +6 /);
    const { code, stdout } = await prune("--threads", "count=0s", "--yes", "--json");
    expect([code, deleted(JSON.parse(stdout) as PruneReport)]).toEqual([0, { count: 6 }]);
    expect((await remote.invoke({})).status).toBe("completed");
  });
});

test("a policy that could delete more than was meant is refused", async () => {
  const mesh = await meshes.join();
  const refusal = (policy: unknown, options = {}) =>
    mesh.prune(policy as Retention, options).then(String, (error: Error) => error.message);
  expect(await refusal({ threads: 30 })).toContain("threads is an age with its unit");
  expect(await refusal({ threads: { a: "3w" } })).toContain("threads.a is an age");
  expect(await refusal({ thread: "1d" })).toContain("Did you mean");
  expect(await refusal({ journals: "1d" })).toContain("an age for each name");
  expect(await refusal({ results: "0s" })).toContain('at least "1s"');
  expect(await refusal({ threads: "1d" }, { dryrun: true })).toContain("its options are");
});

test("a rule that names nothing that exists stops the prune if it may be meant to keep something, and otherwise warns", async () => {
  const mesh = await meshes.join();
  const graph = counter();
  await hostGraph(mesh, graph);
  await remoteGraph(mesh, graph).invoke({}, { thread: "t" });
  const prune = (more: Retention) => mesh.prune({ threads: "0s", ...more });
  await expect(prune({ threads: { "*": "0s", Count: "forever" } })).rejects.toThrow(
    'threads names "Count", but the mesh has no such graph. Did you mean count?',
  );
  await expect(prune({ conversations: { count: "1d" } })).rejects.toThrow("belongs in threads");
  using warn = vi.spyOn(mesh.log, "warn");
  await prune({ threads: { "*": "1d", planned: "1h" }, journals: { orders: "1d" } });
  expect(JSON.stringify(warn.mock.calls)).toMatch(/no such graph.*no such journal/);
  expect(deleted(await prune({ threads: { count: "0s" } }))).toEqual({ count: 1 });
});

test("budgets of single runs go, those of tenants stay, and their process goes on", async () => {
  await using server = await startModelServer();
  const mesh = await meshes.join();
  const model = { model: "stub", baseUrl: server.url, price: { input: 1, output: 1 } };
  const budgets = { run: { usd: 1 }, tenant: { usd: 1 } };
  const ask = async (runs: readonly string[]): Promise<void> => {
    await using llm = await openModels({ fleet: mesh, model, budgets });
    await inTurn(runs, (run) => llm.generate("any", { prompt: run }, { run, tenant: "acme" }));
  };
  const names = async () => (await listBudgets(budgetBucket(mesh))).map(({ name }) => name);
  await ask(["1", "2"]);
  const [tenant] = (await listBudgets(budgetBucket(mesh))).slice(-1);

  expect(deleted(await mesh.prune({ budgets: "1h" }))).toEqual({ models: 0 });
  expect(deleted(await mesh.prune({ budgets: "0s" }, { dryRun: true }))).toEqual({ models: 2 });
  expect(await names()).toEqual(["run:1", "run:2", "tenant:acme"]);
  expect(deleted(await mesh.prune({ budgets: "0s" }))).toEqual({ models: 2 });
  expect(await listBudgets(budgetBucket(mesh))).toEqual([tenant]);
  await expect
    .poll(() => subjectsOf("KV_%-budgets"), { timeout: 20_000, interval: 100 })
    .toHaveLength(1);
  await ask(["1"]);
  expect(await names()).toEqual(["run:1", "tenant:acme"]);
});

test("a journal loses its old events once its followers have them, and its projection keeps their sum", async () => {
  const Sales = journal("sales", { events: { sold: z.number() } });
  const mesh = await meshes.join();
  const sales = mesh.journal(Sales);
  const sell = (key: string, data: number) => sales.append(key, { type: "sold", data });
  const on = { sold: (sum: number, { data }: { data: number }) => sum + data };
  const spec = { name: "sum", initial: 0, on, store: "bucket" as const };
  const first = await mesh.project(Sales, spec);
  await sell("a", 1);
  await expect.poll(() => first.state).toBe(1);
  await first.stop();
  await sell("b", 2);
  const policy = { journals: { sales: "0s" } } as const;
  expect(deleted(await mesh.prune(policy)).sales).toContain("projection sum is at");

  const sum = await mesh.project(Sales, spec);
  await expect
    .poll(async () => deleted(await mesh.prune(policy, { dryRun: true })), { interval: 100 })
    .toEqual({ sales: 2 });
  expect(deleted(await mesh.prune(policy))).toEqual({ sales: 2 });
  expect(await subjectsOf("%-journal+sales")).toEqual([]);
  await sell("a", 4);
  await sum.rebuild();
  await expect.poll(() => sum.state).toBe(7);
  expect((await Array.fromAsync(sales.read())).map(({ data }) => data)).toEqual([4]);
});

test("contents that no file has any more go, unless a commit has brought them back", async () => {
  const mesh = await meshes.join();
  await mesh.hostWorkspaces();
  const [shop, blog] = [mesh.workspace("shop"), mesh.workspace("blog")];
  await inTurn(["old", "shared", "returns", "now"], (text) => shop.write("a.txt", text));
  await blog.write("b.txt", "shared");
  expect(deleted(await mesh.prune({ contents: "1h" }))).toEqual({ workspaces: 0 });
  expect(deleted(await mesh.prune({ contents: "0s" }, { dryRun: true }))).toEqual({
    workspaces: 2,
  });

  await blog.write("c.txt", "returns");
  expect(deleted(await mesh.prune({ contents: "0s" }))).toEqual({ workspaces: 1 });
  expect(await subjectsOf("%-blobs")).toHaveLength(3);
  const reader = await meshes.join();
  const read = async (name: string, path: string) => (await reader.workspace(name).read(path)).text;
  const texts = [read("shop", "a.txt"), read("blog", "b.txt"), read("blog", "c.txt")];
  expect(await Promise.all(texts)).toEqual(["now", "shared", "returns"]);
});

test("in a secured mesh only an admin prunes, the trail stays verifiable, and tasks get their ages", async () => {
  const graph = counter();
  const roles = [role("host", { hosts: [graph, Mailer], runs: [graph] })];
  await using secured = await startSecured(roles, { log: silent });
  const { admin } = secured;
  const host = await secured.join("host", "host");
  await hostGraph(host, graph);
  await remoteGraph(host, graph).invoke({}, { thread: "t" });
  const checkpoint = async () => admin.audit.checkpoint(await admin.audit.verify());
  await note(host, "old");
  const stale = await checkpoint();
  await expect(host.prune({ threads: "0s" })).rejects.toThrow("only an admin may");
  await inTurn(upTo(3), () => note(host, "old"));
  await note(admin, "last");

  const report = await admin.prune({ threads: "0s", audit: "0s", results: "2h" });
  expect(deleted(report)).toMatchObject({ count: 1, "plexus-results~mailer": 0 });
  expect(deleted(report)["trail"]).toBeGreaterThan(3);
  await note(host, "new");
  const notes = await Array.fromAsync(admin.audit.read({ action: "note" }));
  expect(notes.map(({ target }) => target).filter((one) => one !== "last")).toEqual(["new"]);
  const intact = { intact: true, pruned: { by: admin.principal!.name, problems: 0 } };
  expect(await admin.audit.verify({ checkpoint: await checkpoint() })).toMatchObject(intact);
  expect((await admin.audit.verify({ checkpoint: stale })).intact).toBe(false);

  const lines = await Array.fromAsync(admin.audit.export());
  const identity = await secured.issue("auditor", "host");
  expect(await verifyAuditExport(lines, { identity })).toMatchObject(intact);
  const { pruned } = JSON.parse(lines[0]!) as { pruned: { sequence: number } };
  const further = JSON.stringify({ pruned: { ...pruned, sequence: pruned.sequence + 1 } });
  const forged = await verifyAuditExport([further, ...lines.slice(2)], { identity });
  expect(forged.problems[0]).toMatchObject({ kind: "forged" });

  const authenticator = credsAuthenticator(await readFile(await secured.issue("root", ADMIN.name)));
  const nats = await connect({ servers: secured.url, authenticator });
  const { config } = await (await jetstreamManager(nats)).streams.info("plexus-results~mailer");
  await nats.close();
  expect(config.max_age).toBe(7_200e9);
});

const NS_PER_HOUR = 3_600e9;

function listening() {
  const warnings: string[] = [];
  const warn = (_: object, text = "") => void (text.startsWith("tasks.") && warnings.push(text));
  const log = { ...silent, warn, child: () => log };
  return { warnings, log: log as NonNullable<ConnectOptions["log"]> };
}

test("streams that exist take an age that deletes nothing and overrules no choice, and the rest is told", async () => {
  const all = await streams();
  const hours = (...kinds: string[]) =>
    Promise.all(
      kinds.map(
        async (kind) => (await all.info(`${meshes.name}-${kind}`)).config.max_age / NS_PER_HOUR,
      ),
    );
  const warningsOf = async (tasks: NonNullable<ConnectOptions["tasks"]>): Promise<string> => {
    const { warnings, log } = listening();
    await (await meshes.join({ tasks, log })).submit(Mailer, "send", "", { delay: "1h" });
    return warnings.join("\n");
  };
  const first = await meshes.join();
  await first.host(Mailer, { send: () => "sent" });
  const task = await first.submit(Mailer, "send", "");
  await task.result();

  expect(await warningsOf({ results: "1h", deadLetters: "2h" })).toMatch(
    /^tasks.results is not applied, because a shorter age would delete what is stored.*plexus prune --results 3600s --yes$/,
  );
  expect(await hours("results", "effects", "dead")).toEqual([24, 0, 2]);
  expect(await warningsOf({ results: "2d" })).toBe("");
  expect(await warningsOf({ deadLetters: "1h" })).toContain("a longer age was chosen before");
  expect(await hours("results", "effects", "dead")).toEqual([48, 0, 2]);
  await first.prune({ results: "3h" });
  expect(await warningsOf({ results: "2d" })).toContain("a prune has set the age");
  expect(await hours("results", "effects")).toEqual([3, 0]);
  expect(await first.tasks.get(task.id).result()).toBe("sent");
});

test("in a secured mesh an admin's option and the mesh file's retention are applied, and a role is told the remedy", async () => {
  const roles = [role("host", { hosts: [Mailer] })];
  await using secured = await startSecured(roles, { log: silent });
  const creds = await secured.issue("root", ADMIN.name);
  const authenticator = credsAuthenticator(await readFile(creds));
  const nats = await connect({ servers: secured.url, authenticator });
  onTestFinished(() => nats.close());
  const manager = await jetstreamManager(nats);
  const hours = async () =>
    (await manager.streams.info("plexus-results~mailer")).config.max_age / NS_PER_HOUR;
  const warningsOf = async (name: string): Promise<string[]> => {
    const { warnings, log } = listening();
    const host = await secured.join(name, "host", { tasks: { results: "7d" }, log });
    await host.host(Mailer, { send: () => "sent" });
    return warnings;
  };

  expect(await warningsOf("early")).toEqual([
    "tasks.results is not applied, because role host may not change streams. The streams keep them for 86400 s. An admin changes that with: plexus prune --results 604800s --yes",
  ]);
  await provision(await secured.join("setup", ADMIN.name, { tasks: { results: "2h" } }), roles);
  expect(await hours()).toBe(2);

  const folder = await mkdtemp(join(import.meta.dirname, ".project-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  const file = join(folder, "mesh.ts");
  await writeFile(
    file,
    `import { role } from "@plexus/core";
     export const idle = role("idle", {});
     export default { agents: {}, retention: { results: "7d" } };`,
  );
  const { code, stderr } = await plexus([
    "auth",
    "provision",
    file,
    "--server",
    secured.url,
    "--creds",
    creds,
  ]);
  expect([code, stderr, await hours()]).toEqual([0, "", 168]);
  expect(await warningsOf("late")).toEqual([]);
});
