import { agent, role } from "@plexus/core";
import { consoleRole } from "@plexus/gateway";
import { connect, type Mesh } from "@plexus/mesh";
import { startBroker, type Broker } from "@plexus/testing";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { afterAll, beforeAll, describe, test } from "vitest";
import { z } from "zod";
import { plexus } from "../../support/cli.ts";
import { fired, gate, meshName, silent } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const capabilities = {
  run: { input: z.object({ due: z.string() }), output: z.void(), durable: true },
} as const;
const Jobs = agent("jobs", { capabilities });
const TARGET = { agent: Jobs, capability: "run", timeField: "due" } as const;
const TICKS = { ...TARGET, cron: "* * * * * *" };
const PATIENT = { timeout: 40_000, interval: 100 };
const asking = new StateGraph({ topic: z.string(), ok: z.boolean() }, { name: "asking" })
  .addNode("ask", (_, ctx) => ({ ok: ctx.interrupt("Go?", z.boolean()) }))
  .addEdge(START, "ask")
  .addEdge("ask", END)
  .compile();

let broker: Broker;
beforeAll(async () => void (broker = await startBroker()));
afterAll(() => broker[Symbol.asyncDispose]());

function join(mesh = meshName(), log = silent, servers = broker.url): Promise<Mesh> {
  return connect({ servers, mesh, log, http: false });
}

async function hostJobs(mesh: Mesh, runs: number[] = []): Promise<number[]> {
  await mesh.host(Jobs, { run: ({ due }) => void runs.push(Date.parse(due)) });
  return runs;
}

const stateOf =
  (mesh: Mesh, name = "s") =>
  async () =>
    (await mesh.schedules.get(name)).state;
const outcomesOf =
  (mesh: Mesh, name = "s") =>
  async () =>
    (await mesh.schedules.get(name)).history.map(({ outcome }) => outcome);

describe.concurrent("a schedule", () => {
  test("is fired by the hosts, each time once, after its author and its leader have gone", async ({
    expect,
  }) => {
    await using first = await join();
    await using second = await join(first.mesh);
    const runs = await hostJobs(first);
    {
      await using author = await join(first.mesh);
      const spec = { ...TICKS, catchUp: "all" } as const;
      const [set] = await Promise.all([author, second].map((one) => one.schedules.set("s", spec)));
      expect(set!.next).toHaveLength(10);
    }
    await expect.poll(() => runs.length, PATIENT).toBeGreaterThan(0);
    await hostJobs(second, runs);
    await first.close();
    const before = runs.length;
    await expect.poll(() => runs.length, PATIENT).toBeGreaterThan(before + 1);
    // Tasks that make up for several times run side by side, in any order.
    const steps = () => runs.toSorted((a, b) => a - b).map((due, n) => due - n * 1_000);
    await expect.poll(() => new Set(steps()).size, PATIENT).toBe(1);
  });

  test("says that no process fires it, until one serves it; a one-off fires once", async ({
    expect,
  }) => {
    const warnings: string[] = [];
    const log: typeof silent = {
      ...silent,
      warn: (_, text) => void warnings.push(text),
      child: () => log,
    };
    await using mesh = await join(undefined, log);
    const once = { ...TARGET, at: new Date() };
    expect(await mesh.schedules.set("s", once)).toMatchObject({ state: "unattended" });
    expect(warnings.join()).toContain("Start a host of agent jobs");
    await using _ = mesh.schedules.serve();
    await expect.poll(stateOf(mesh), PATIENT).toBe("done");
    expect(await mesh.schedules.set("s", once)).toMatchObject({
      state: "done",
      fired: 1,
      next: [],
    });
    expect(await mesh.queues.list()).toMatchObject([{ agent: "jobs", backlog: 1, instances: 0 }]);
  });

  test("keeps its pause when it is set again, and does not make up for it", async ({ expect }) => {
    await using mesh = await join();
    const spec = { ...TARGET, every: "1s", catchUp: "all" } as const;
    await mesh.schedules.set("s", spec);
    await mesh.schedules.pause("s", { by: "ada" });
    await hostJobs(mesh);
    await mesh.schedules.set("clock", spec);
    await expect.poll(outcomesOf(mesh, "clock"), PATIENT).toContain("fired");
    expect(await mesh.schedules.set("s", spec)).toMatchObject({ paused: { by: "ada" }, fired: 0 });
    const resumedAt = Date.now();
    await mesh.schedules.resume("s");
    await expect.poll(outcomesOf(mesh), PATIENT).toContain("fired");
    expect((await mesh.schedules.get("s")).history.at(-1)!.due).toBeGreaterThan(resumedAt);
    expect([await mesh.schedules.remove("s"), await mesh.schedules.remove("s")]).toEqual([
      true,
      false,
    ]);
    await expect(mesh.schedules.get("s")).rejects.toMatchObject({ code: "NO_SCHEDULE" });
  });

  test("skips, waits for or cancels a task that has not ended", async ({ expect }) => {
    await using mesh = await join();
    const end = gate();
    await mesh.host(Jobs, {
      run: async (_, { signal }) => void (await Promise.race([end.opened, fired(signal)])),
    });
    for (const overlap of ["skip", "wait", "cancel"] as const)
      await mesh.schedules.set(overlap, { ...TICKS, overlap });
    const count = (name: string) => async () => (await mesh.schedules.get(name)).fired;
    await expect.poll(outcomesOf(mesh, "skip"), PATIENT).toContain("skipped");
    await expect.poll(stateOf(mesh, "wait"), PATIENT).toBe("waiting");
    await expect.poll(count("cancel"), PATIENT).toBeGreaterThan(1);
    const replaced = (await mesh.schedules.get("cancel")).history[1]!.id!;
    expect((await mesh.tasks.get(replaced).status()).state).toBe("canceled");
    expect([await count("skip")(), await count("wait")()]).toEqual([1, 1]);
    end.open();
    for (const name of ["skip", "wait"]) await expect.poll(count(name), PATIENT).toBeGreaterThan(1);
  });

  test("begins runs of a graph, minds one that waits, and shows an input that is refused", async ({
    expect,
  }) => {
    await using mesh = await join();
    await hostGraph(mesh, asking);
    const spec = { graph: asking, input: { topic: "cats" }, every: "1s" } as const;
    await mesh.schedules.set("s", { ...spec, overlap: "skip" });
    await mesh.schedules.set("replacing", { ...spec, overlap: "cancel" });
    await mesh.schedules.set("bad", { ...spec, input: { topic: 1 } });
    await expect.poll(outcomesOf(mesh), PATIENT).toContain("skipped");
    const first = async (name: string) =>
      remoteGraph(mesh, asking).getState((await mesh.schedules.get(name)).history.at(-1)!.id!);
    await expect
      .poll(() => first("s"), PATIENT)
      .toMatchObject({ status: "waiting", values: { topic: "cats" } });
    await expect.poll(() => first("replacing"), PATIENT).toMatchObject({ status: "canceled" });
    await expect
      .poll(() => mesh.schedules.get("bad"), PATIENT)
      .toMatchObject({ state: "failing", problem: expect.stringContaining("topic"), fired: 0 });
  });

  test("is failing while no host offers its capability", async ({ expect }) => {
    await using mesh = await join();
    const former = await mesh.host(Jobs, { run() {} });
    await mesh.schedules.set("s", { ...TARGET, every: "1h" });
    await mesh.host(agent("jobs", { capabilities: { other: capabilities.run } }), { other() {} });
    await expect.poll(stateOf(mesh), PATIENT).toBe("active");
    await former.drain();
    await expect
      .poll(() => mesh.schedules.get("s"), PATIENT)
      .toMatchObject({ state: "failing", problem: expect.stringContaining("offers run") });
    await hostJobs(mesh);
    await expect.poll(stateOf(mesh), PATIENT).toBe("active");
  });

  test("that is wrong is refused at once", async ({ expect }) => {
    await using mesh = await join();
    await mesh.host(
      agent("plain", { capabilities: { run: { input: z.any(), output: z.void() } } }),
      { run: () => undefined },
    );
    const wrong: [object, string][] = [
      [{ every: "1h", agent: "plain" }, "durable: true"],
      [{ every: "1h", agent: "plain", capability: "rum" }, "no capability"],
      [{}, "exactly one of"],
      [{ cron: "61 * * * *" }, "no cron expression"],
      [{ cron: "2030-01-01T00:00:00" }, "no cron expression"],
      [{ cron: "0 0 30 2 *" }, "never fire"],
      [{ cron: "@daily", timeZone: "Europe/Berlim" }, "Did you mean"],
      [{ cron: "@daily", timezone: "UTC" }, "timeZone"],
      [{ every: 5 }, "at least"],
      [{ at: "2020-01-01" }, "has passed"],
      [{ at: Number.NaN }, "is a time"],
      [{ every: "1h", overlap: "no" }, "allow, skip"],
      [{ every: "1h", timeField: "other" }, "due"],
    ];
    for (const [spec, text] of wrong)
      await expect(mesh.schedules.set("s", { ...TARGET, ...spec })).rejects.toThrow(text);
    expect(await mesh.schedules.list()).toEqual([]);
  });

  test("and a pause tell of mistaken names and inputs", async ({ expect }) => {
    const warnings: string[] = [];
    const log: typeof silent = {
      ...silent,
      warn: (_, text) => void warnings.push(text),
      child: () => log,
    };
    await using mesh = await join(undefined, log);
    const set = (spec: object) =>
      mesh.schedules.set("s", { agent: "jobs", capability: "run", every: "1h", ...spec });
    await set({ input: 5 });
    await hostJobs(mesh);
    await expect(set({ input: 5 })).rejects.toThrow("would refuse the input");
    for (const one of [Jobs, "jobs"])
      await expect(set({ agent: one, input: { due: "" }, timeField: "du" })).rejects.toThrow(
        "Did you mean due?",
      );
    await expect(mesh.tasks.get(await mesh.schedules.trigger("s")).result()).rejects.toMatchObject({
      code: "INVALID_INPUT",
    });
    await expect.poll(stateOf(mesh), PATIENT).toBe("active");
    const where = ["--server", broker.url, "--mesh", mesh.mesh];
    expect((await plexus(["schedule", "ls", ...where])).stderr).toContain("last task has failed");
    await mesh.schedules.remove("s");
    expect((await set({ agent: "job" })).problem).toContain("Did you mean jobs?");
    await mesh.host(
      agent("plain", { capabilities: { run: { input: z.any(), output: z.void() } } }),
      { run: () => undefined },
    );
    for (const target of ["job", "plain.run", "jobs"]) await mesh.queues.pause(target);
    await mesh.queues.resume("jobs.run");
    expect(warnings.filter((one) => one.includes("pause"))).toEqual(
      ["Did you mean jobs?", "not durable", 'resume "jobs"'].map((text): unknown =>
        expect.stringContaining(text),
      ),
    );
  });

  test("survives a restart of everything, as does the pause of a queue", async ({ expect }) => {
    await using own = await startBroker();
    {
      await using author = await join("m", silent, own.url);
      await author.schedules.set("s", TICKS);
      await author.queues.pause(Jobs);
    }
    await own.restart();
    await using mesh = await join("m", silent, own.url);
    const runs = await hostJobs(mesh);
    await expect
      .poll(async () => (await mesh.queues.list())[0]?.backlog, PATIENT)
      .toBeGreaterThan(1);
    expect(runs).toEqual([]);
  });

  test("takes the right to its agent, and has that agent's protection", async ({ expect }) => {
    const Secret = agent("secret", { capabilities, protection: "confidential" });
    await using secured = await startSecured(
      [
        role("host", { hosts: [Secret, asking, Jobs], schedules: [Secret, asking] }),
        consoleRole("planner", [role("author", { schedules: [Secret, asking] })], { write: true }),
        role("other", { schedules: [Jobs] }),
        role("none", { submits: [Jobs] }),
      ],
      { log: silent },
    );
    const as = (name: string) => secured.join(name, name);
    const [host, planner, other, none] = [
      await as("host"),
      await as("planner"),
      await as("other"),
      await as("none"),
    ];
    await Promise.all([
      host.host(Secret, { run: () => undefined }),
      hostGraph(host, asking),
      hostJobs(host),
    ]);
    await planner.schedules.set("s", { ...TICKS, agent: Secret, overlap: "skip" });
    await planner.schedules.set("g", { graph: "asking", at: Date.now() });
    expect((await other.schedules.set("mine", TICKS)).problem).toContain("schedules: [jobs]");
    for (const name of ["s", "g"])
      await expect.poll(outcomesOf(planner, name), PATIENT).toContain("fired");
    await planner.tasks.get(await planner.schedules.trigger("s")).result();
    expect((await planner.queues.list()).map((queue) => queue.agent)).toEqual(["secret"]);
    expect((await other.schedules.list()).map(({ name }) => name)).toEqual(["g", "mine"]);
    await expect(other.schedules.pause("g")).rejects.toThrow("schedules: [asking]");
    await expect(none.schedules.list()).rejects.toThrow("schedules: [");
  });

  test("is set, shown and missed at the command line", async ({ expect }) => {
    const where = ["--server", broker.url, "--mesh", meshName()];
    const set = await plexus([
      "schedule",
      "set",
      "s",
      "jobs",
      "run",
      "--cron",
      "30 8 * * *",
      "--time-zone",
      "Asia/Kolkata",
      ...where,
    ]);
    expect(set).toMatchObject({ code: 0, stderr: expect.stringContaining("No process fires it") });
    expect(set.stdout.match(/08:30:00 GMT\+5:30/g)).toHaveLength(10);
    const [list, missing] = [
      await plexus(["schedule", "ls", ...where]),
      await plexus(["schedule", "pause", "x", ...where]),
    ];
    expect(list.stdout).toMatch(/s +unattended +jobs.run/);
    expect(missing.code).toBe(3);
  });

  test("fills a paused queue, which cancels nothing and answers calls", async ({ expect }) => {
    await using mesh = await join();
    const [begun, end] = [gate(), gate()];
    const seen: string[] = [];
    await mesh.host(Jobs, {
      async run({ due }) {
        seen.push(due);
        begun.open();
        await end.opened;
      },
    });
    const running = await mesh.submit(Jobs, "run", { due: "running" });
    await begun.opened;
    await mesh.queues.pause("jobs.run", { reason: "migration" });
    await mesh.schedules.set("s", TICKS);
    end.open();
    await running.result();
    await mesh.get(Jobs).run({ due: "call" });
    await mesh.halt("other");
    const backlog = async () => (await mesh.queues.list())[0]!.backlog;
    await expect.poll(backlog, PATIENT).toBeGreaterThan(1);
    expect(seen).toEqual(["running", "call"]);
    expect(await mesh.queues.resume("jobs.run")).toMatchObject({ reason: "migration" });
    await expect.poll(backlog, PATIENT).toBe(0);
  });
});

test("an ambiguous zone is refused in a preview and by the command, and keeps its meaning where it was set", async ({
  expect,
}) => {
  const warnings: string[] = [];
  await using mesh = await join(meshName(), {
    ...silent,
    warn: (_, text) => void warnings.push(text),
    child() {
      return this;
    },
  });
  const rule = { cron: "0 8 1 7 *", timeZone: "BST" };
  await expect(mesh.schedules.preview(rule)).rejects.toThrow("Europe/London or Asia/Dhaka");
  expect(await mesh.schedules.preview({ ...rule, timeZone: "PST" })).not.toEqual([]);
  const { next } = await mesh.schedules.set("old", { ...TARGET, ...rule });
  expect(new Date(next[0]!).toISOString()).toContain("-07-01T02:00");
  const [hourly, later] = await mesh.schedules.preview({ cron: "0 12 * * ? *" });
  expect(later! - hourly!).toBe(3_600_000);
  expect(warnings.join("\n")).toMatch(/old: .*"BST" is ambiguous[^]*AWS's form.*"0 12 \* \* \*"/);
  await expect(mesh.schedules.preview({ cron: "0 8 ? * MON *" })).rejects.toThrow("AWS's form");
  const set = (name: string) =>
    plexus([
      "schedule",
      "set",
      name,
      "jobs",
      "run",
      "--cron",
      rule.cron,
      "--time-zone",
      "BST",
      "--server",
      broker.url,
      "--mesh",
      mesh.mesh,
    ]);
  const stderr = expect.stringContaining("is ambiguous");
  expect(await Promise.all([set("old"), set("new")])).toMatchObject([
    { code: 0, stderr },
    { code: 1, stderr },
  ]);
  expect(await mesh.schedules.list()).toMatchObject([{ name: "old" }]);
});
