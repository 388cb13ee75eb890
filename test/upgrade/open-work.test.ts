import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { role } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { seededRandom } from "@plexus/testing";
import { remoteGraph } from "@plexus/workflow";
import { describe, expect, onTestFinished, test } from "vitest";
import { plexus } from "../support/cli.ts";
import { silent, upTo, useMeshes } from "../support/mesh.ts";
import { startSecured } from "../support/secured.ts";
import { Bank } from "./bank.ts";
import { start, type Build } from "./processes.ts";
import { Book, Collector, Debtor, Groups, Job, Jobs, Notices } from "./programs/collecting.ts";
import { NINTH_RELEASE, hasRelease } from "./released-build.ts";

const SEED = Number(process.env["PLEXUS_SIM_SEED"] ?? 1);
const SOON = { timeout: 60_000 };
const meshes = useMeshes();

const SEND = {
  task: (mesh, job) => mesh.submit(Collector, "task", job),
  tenant: (mesh, job) => mesh.submit(Collector, "task", job, { tenant: job.shape }),
  listener: (mesh, job) => mesh.publish(Jobs, job),
  group: (mesh, job) => mesh.publish(Groups, job),
  command: (mesh, job) => mesh.get(Debtor, job.key).collect.send(job),
  subscription: (mesh, job) => mesh.publish(Notices, job),
  follower: (mesh, job) => mesh.journal(Book).append(job.key, { type: "due", data: job }),
  run: async (mesh, job) =>
    void remoteGraph(mesh, "dunning")
      .invoke({ job }, { thread: job.id })
      .catch(() => undefined),
} satisfies Record<string, (mesh: Mesh, job: Job) => Promise<unknown>>;
type Kind = keyof typeof SEND;

/** A job, and the step in which its first host dies. */
interface Case extends Job {
  readonly kind: Kind;
  readonly stop: string;
}

function caseOf(kind: Kind, shape: Job["shape"], keysAt: string[], random: () => number): Case {
  const id = [kind, shape, ...keysAt].join("-");
  const count = shape === "once" || shape === "nested" ? 0 : 3 + Math.floor(random() * 4);
  const items = upTo(count).map((n) => `item ${n}`);
  const later = items[1 + Math.floor(random() * (count - 1))]!;
  const stops = { input: later, repeated: later, late: items[1]!, nested: "inner" };
  if (shape === "caught") items.splice(1, 0, "refused");
  return {
    kind,
    id,
    key: id,
    shape,
    items,
    keysAt,
    stop: { ...stops }[shape as "late"] ?? "close",
  };
}

/** A plain job of the same kind, in which no host dies. */
function next(one: Case, key: string): Case {
  return { ...one, id: `${one.id} ${key}`, key, shape: "once", items: [], stop: "" };
}

interface Place {
  readonly broker: { readonly url: string };
  readonly name: string;
  readonly creds?: string;
}

async function startHost(place: Place, bank: Bank, build: Build, by: string) {
  const host = start(place, build, "collector", by, bank.url, place.creds ?? "");
  onTestFinished(async () => host[Symbol.asyncDispose]());
  await host.waitForLine("ready", 60_000);
  return host;
}

/** Lets the host "first" begin the cases, and kills it when each is in its stop. */
async function leaveOpen(place: Place, mesh: Mesh, bank: Bank, build: Build, cases: Case[]) {
  const host = await startHost(place, bank, build, "first");
  for (const { kind, stop, ...job } of cases) {
    bank.stops.set(job.id, stop);
    await SEND[kind](mesh, job);
  }
  await expect.poll(() => bank.unstopped, SOON).toEqual([]);
  await host.kill("SIGKILL");
}

/** Only the interrupted effect may have run twice, and then with one idempotency key. */
async function expectEnded(bank: Bank, cases: readonly Case[], by: string): Promise<void> {
  const open = () => cases.map(({ id }) => id).filter((id) => !bank.of(id, "end")[0]);
  await expect.poll(open, SOON).toEqual([]);
  for (const { id, shape, items, stop } of cases) {
    const middle = shape === "nested" ? ["inner"] : items.filter((item) => item !== "refused");
    const steps = ["open", ...middle, "close"];
    const receipts = steps.map((step) => `${step} of ${id}`);
    expect.soft(bank.of(id, "end"), id).toEqual([{ job: id, step: "end", by, receipts }]);
    if (shape === "nested") steps.push("first");
    const keys = steps.map((step) => bank.of(id, step).map(({ key }) => key));
    const once = steps.map((step, at) => upTo(step === stop ? 2 : 1).map(() => keys[at]![0]));
    expect.soft(keys, id).toEqual(once);
    expect.soft(new Set(keys.flat()).size, id).toBe(steps.length);
  }
}

/** What the check "parked work" of today's `plexus doctor` says. */
async function doctor({ broker, name, creds }: Place): Promise<string[]> {
  const access = ["--server", broker.url, "--mesh", name, ...(creds ? ["--creds", creds] : [])];
  const { code, stdout } = await plexus(["doctor", "--json", ...access]);
  expect(code).toBe(0);
  const { checks } = JSON.parse(stdout) as { checks: Record<string, string>[] };
  return checks
    .filter(({ check }) => check === "parked work")
    .map(({ status, detail, remedy = "" }) => `${status}: ${detail} ${remedy}`.trim())
    .toSorted();
}

function warning(work: string, end = ""): unknown {
  const pattern = `^warn: ${work} is parked .* "charge" .* 0\\.9\\.0.*${end}`;
  return expect.stringMatching(new RegExp(pattern));
}

describe.skipIf(!hasRelease)(`open work (seed ${SEED})`, { timeout: 180_000 }, () => {
  const random = seededRandom(SEED);
  const inTasksAndListeners = (shapes: Job["shape"][], keysAt: string[]) =>
    shapes.flatMap((shape) => [
      caseOf("task", shape, keysAt, random),
      caseOf("listener", shape, keysAt, random),
    ]);

  test("of 0.9.0 continues, with its code or with keys, and repeats no recorded effect", async () => {
    using bank = await Bank.start();
    const shapes: Job["shape"][] = ["once", "input", "repeated"];
    const cases = [
      ...inTasksAndListeners([...shapes, "nested"], []),
      ...inTasksAndListeners(shapes, ["second"]),
      caseOf("command", "repeated", ["second"], random),
      caseOf("subscription", "repeated", [], random),
      caseOf("follower", "input", ["second"], random),
      caseOf("run", "repeated", ["second"], random),
    ];
    await leaveOpen(meshes, await meshes.join(), bank, NINTH_RELEASE, cases);
    expect(await doctor(meshes)).toEqual(["ok: none"]);
    await startHost(meshes, bank, "current", "second");
    await expectEnded(bank, cases, "second");
  });

  test("of today's code continues on 0.9.0, and repeats no recorded effect", async () => {
    using bank = await Bank.start();
    const cases = [
      ...inTasksAndListeners(["once", "input", "nested"], []),
      ...inTasksAndListeners(["repeated", "parallel", "nested"], ["first", "second"]),
      caseOf("command", "input", [], random),
      caseOf("subscription", "nested", [], random),
    ];
    await leaveOpen(meshes, await meshes.join(), bank, "current", cases);
    expect(await doctor(meshes)).toEqual(["ok: none"]);
    await startHost(meshes, bank, NINTH_RELEASE, "second");
    await expectEnded(bank, cases, "second");
  });

  test("that is ambiguous is listed, holds its key, and waits for a host of 0.9.0", async () => {
    using bank = await Bank.start();
    const mesh = await meshes.join();
    const kinds: Kind[] = ["group", "command", "subscription", "follower", "run"];
    const cases = [
      ...inTasksAndListeners(["parallel", "caught"], ["second"]),
      ...kinds.map((kind) => caseOf(kind, "parallel", ["second"], random)),
    ];
    // Its one record of "charge" follows a failure, which matters only once the name is repeated.
    const late = caseOf("task", "late", [], random);
    await leaveOpen(meshes, mesh, bank, NINTH_RELEASE, [...cases, late]);
    const task = warning("Task \\w+ of collector.task", "plexus task cancel");
    const listener = warning("Task \\w+ of collector.listener", "plexus task cancel");
    const before = await doctor(meshes);
    const listed = [
      warning("Event \\w+ of _follower-book-audit-\\w+"),
      warning("Event \\w+ of subscription remind to notices", "topic remove notices remind"),
      warning('Node collect in thread "run-parallel-second" of graph dunning', "workflow cancel"),
      warning("Stored command \\w+ of entity debtor"),
      warning("Task \\w+ of collector.group"),
      listener,
      listener,
      task,
      task,
    ];
    expect(before).toEqual(expect.arrayContaining(listed));
    expect(before).toHaveLength(listed.length);

    const second = await startHost(meshes, bank, "current", "second");
    const ordered = cases.filter(({ kind }) => kind !== "task" && kind !== "run");
    const behind = ordered.map((one) => next(one, one.key));
    const beside = ordered
      .filter(({ kind }) => kind !== "subscription" && kind !== "follower")
      .map((one) => next(one, "another key"));
    for (const { kind, stop: _, ...job } of [...behind, ...beside]) await SEND[kind](mesh, job);
    await expectEnded(bank, beside, "second");
    await expect.poll(() => doctor(meshes), SOON).toHaveLength(listed.length + 1);
    await sleep(4_000); // each has been looked at again, at least once
    const started = bank.requests.filter(({ by, step }) => by === "second" && step === "start");
    expect(started.map(({ job }) => job).toSorted()).toEqual(
      [late, ...beside].map(({ id }) => id).toSorted(),
    );
    expect(await doctor(meshes)).toEqual(expect.arrayContaining(before));
    expect(await mesh.tasks.deadLetters.list()).toEqual([]);
    const waiting = (await mesh.tasks.list({ capability: "task" })).map((one) => one.attempt);
    expect(waiting).toEqual([1, 1, 1]);

    await startHost(meshes, bank, NINTH_RELEASE, "third");
    const passed = cases.filter(({ kind }) => kind !== "follower" && kind !== "run");
    await expectEnded(bank, [...passed, late], "third");
    await second.kill("SIGTERM");
    await expectEnded(bank, cases, "third");
    await expect.poll(() => behind.filter(({ id }) => !bank.of(id, "end")[0]), SOON).toEqual([]);
    await expect.poll(() => doctor(meshes), SOON).toEqual(["ok: none"]);
  });

  test("that is parked can be canceled, and its key then goes on", async () => {
    using bank = await Bank.start();
    const mesh = await meshes.join();
    const stuck = caseOf("listener", "parallel", [], random);
    await leaveOpen(meshes, mesh, bank, NINTH_RELEASE, [stuck]);
    const access = ["--server", meshes.broker.url, "--mesh", meshes.name];
    const program = join(import.meta.dirname, "programs", "collector.ts");
    const replay = ["replay", "--open", "collector", "--definition", program, ...access];
    const tried = await plexus(replay, { alone: true });
    expect(tried).toMatchObject({ code: 1, stdout: expect.stringContaining("would be parked") });
    await startHost(meshes, bank, "current", "second");
    const behind = next(stuck, stuck.key);
    await mesh.publish(Jobs, Job.parse(behind));
    await expect
      .poll(() => mesh.topics.stuck("jobs", "collector.listener"), SOON)
      .toMatchObject([{ reason: { message: expect.stringContaining("host of 0.9.0") } }]);
    const [, command] = (await doctor(meshes))[0]!.split("To give it up: plexus ");
    expect(await plexus([...command!.split(" "), ...access])).toMatchObject({ code: 0 });
    expect(await doctor(meshes)).toEqual(["ok: none"]);
    await expectEnded(bank, [behind], "second");
  });

  test("that is a dead letter is listed, and its retry is parked", async () => {
    using bank = await Bank.start();
    const mesh = await meshes.join();
    const first = await startHost(meshes, bank, NINTH_RELEASE, "first");
    const job = Job.parse({ ...caseOf("task", "late", [], random), items: ["a", "b"] });
    bank.refuses.add("close");
    const task = await mesh.submit(Collector, "task", job, { retry: { attempts: 1 } });
    await expect(task.result()).rejects.toThrow("The bank refuses.");
    await first.kill("SIGKILL");
    expect(await doctor(meshes)).toEqual([
      warning(`A retry of dead letter ${task.id} of collector.task`, "plexus dlq discard"),
    ]);
    await startHost(meshes, bank, "current", "second");
    const retry = await mesh.tasks.deadLetters.retry(task.id);
    await expect
      .poll(() => retry.status(), SOON)
      .toMatchObject({ attempt: 1, waitsFor: { message: expect.stringContaining("0.9.0") } });
    expect(await doctor(meshes)).toEqual([warning(`Task ${task.id} of collector.task`)]);
    expect(bank.requests.filter(({ by }) => by === "second")).toEqual([]);
  });

  test("of two tenants in a secured mesh is listed for an operator, and goes to 0.9.0", async () => {
    using bank = await Bank.start();
    const graph = { graph: "dunning" };
    await using secured = await startSecured(
      [
        role("host", {
          hosts: [Collector, Debtor, graph],
          subscribes: [Notices],
          follows: [{ source: Book, name: "audit" }],
        }),
        role("operator", {
          operates: ["inspect"],
          reads: [Collector, Debtor, graph],
          deadLetters: [Collector, Debtor, graph, Notices],
        }),
      ],
      { log: silent },
    );
    const as = async (name: string): Promise<Place> => {
      return { broker: secured, name: secured.mesh, creds: await secured.issue(name, name) };
    };
    const [host, operator] = [await as("host"), await as("operator")];
    const tenants = [
      caseOf("tenant", "parallel", [], random),
      caseOf("tenant", "caught", [], random),
    ];
    const others = (["command", "run", "subscription"] as const).map((kind) =>
      caseOf(kind, "parallel", [], random),
    );
    await leaveOpen(host, secured.admin, bank, NINTH_RELEASE, [...tenants, ...others]);
    const [task, node] = [warning("Task \\w+ of collector.task"), warning("Node collect .*")];
    const admin = { ...host, creds: secured.authority.fileOf("admin") };
    const listed = [warning("Event .*"), node, warning("Stored command .*"), task, task];
    expect(await doctor(admin)).toEqual(listed);
    const partial = expect.stringMatching(/^unknown: .*may read the tasks only of/);
    const suspect = expect.stringMatching(/^warn: .* may be parked .* "charge"/);
    expect(await doctor(operator)).toEqual([partial, suspect, node, suspect, suspect, suspect]);
    expect(secured.brokers[0]!.log(1_000)).not.toMatch(/violation/i);
    await startHost(host, bank, "current", "second");
    await expect.poll(() => doctor(operator), SOON).toEqual([partial, ...listed]);
    await startHost(host, bank, NINTH_RELEASE, "third");
    await expectEnded(bank, tenants, "third");
  });
});
