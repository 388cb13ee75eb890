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
import { NINTH_RELEASE, TENTH_RELEASE, hasRelease } from "./released-build.ts";

const SEED = Number(process.env["PLEXUS_SIM_SEED"] ?? 1);
const SOON = { timeout: 60_000 };
const meshes = useMeshes();

const SEND = {
  task: (mesh, job) => mesh.submit(Collector, "task", job),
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

const DOUBT = { reason: "DOUBTFUL_EFFECT", message: expect.stringContaining('"charge"') };
const ORDERED: Kind[] = ["listener", "group", "command", "subscription", "follower"];

/** Sends a job behind each case of an ordered kind, and expects that none of them overtakes it. */
async function expectHeld(mesh: Mesh, bank: Bank, cases: Case[]): Promise<Case[]> {
  const ordered = cases.filter(({ kind }) => ORDERED.includes(kind));
  const behind = ordered.map((one) => next(one, one.key));
  const beside = ordered
    .filter(({ kind }) => kind !== "subscription" && kind !== "follower")
    .map((one) => next(one, "another key"));
  for (const { kind, stop: _, ...job } of [...behind, ...beside]) await SEND[kind](mesh, job);
  await expect
    .poll(() => mesh.tasks.deadLetters.list(), SOON)
    .toMatchObject(cases.map(() => DOUBT));
  await expect.poll(() => beside.filter(({ id }) => !bank.of(id, "end")[0]), SOON).toEqual([]);
  await expectUnstarted(bank, behind);
  return behind;
}

async function expectUnstarted(bank: Bank, jobs: readonly Case[]): Promise<void> {
  await sleep(5_000); // each host has read its dead letters again, at least twice
  expect(jobs.flatMap(({ id }) => bank.of(id, "start"))).toEqual([]);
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
    await startHost(meshes, bank, "current", "second");
    await expectEnded(bank, cases, "second");
  });

  test("that 0.10.0 has parked is a dead letter that holds its key until it is discarded", async () => {
    using bank = await Bank.start();
    const mesh = await meshes.join({ absent: () => undefined }); // so it migrates nothing
    const cases = [...ORDERED, "task" as const].map((kind) => caseOf(kind, "parallel", [], random));
    // Its one record of "charge" follows a failure, which matters only once the name is repeated.
    const late = caseOf("task", "late", [], random);
    await leaveOpen(meshes, mesh, bank, NINTH_RELEASE, [...cases, late]);
    const parking = await startHost(meshes, bank, TENTH_RELEASE, "parking");
    const waiting = async () =>
      (await mesh.tasks.list({ agent: "collector" })).map((one) => one.state);
    await expect.poll(waiting, SOON).toEqual(upTo(4).map(() => "submitted"));
    await expect.poll(() => bank.of(late.id, "start"), SOON).toHaveLength(2);
    await parking.kill("SIGTERM");

    const second = await startHost(meshes, bank, "current", "second");
    const behind = await expectHeld(mesh, bank, [...cases, late]);
    await second.kill("SIGKILL");
    await startHost(meshes, bank, "current", "third");
    const letters = () => mesh.tasks.deadLetters.list();
    const retriedAt = Date.now();
    for (const { id } of await letters()) await mesh.tasks.deadLetters.retry(id);
    const again = async () => (await letters()).filter(({ at }) => at >= retriedAt);
    await expect.poll(again, SOON).toMatchObject([...cases, late].map(() => DOUBT));
    await expectUnstarted(bank, behind);

    for (const { id } of await letters()) await mesh.tasks.deadLetters.discard(id);
    await expectEnded(bank, behind, "third");
    expect(await letters()).toEqual([]);
    const ids = cases.map(({ id }) => id);
    expect(bank.requests.filter(({ job, by }) => ids.includes(job) && by !== "first")).toEqual([]);
  });

  test("whose repeats are renamed holds its key, and its retry with mended code goes first", async () => {
    using bank = await Bank.start();
    const mesh = await meshes.join();
    // With one record only, nothing shows that the name is repeated.
    const cases = ORDERED.map((kind) => caseOf(kind, "repeated", ["renamed"], random));
    for (const one of cases) Object.assign(one, { stop: "item 2" });
    await leaveOpen(meshes, mesh, bank, NINTH_RELEASE, cases);
    const renamed = await startHost(meshes, bank, "current", "renamed");
    const behind = await expectHeld(mesh, bank, cases);
    await renamed.kill("SIGTERM");
    await startHost(meshes, bank, "current", "mended");
    await expectUnstarted(bank, behind);
    for (const { id } of await mesh.tasks.deadLetters.list())
      await mesh.tasks.deadLetters.retry(id);
    await expectEnded(bank, [...cases, ...behind], "mended");
    const at = (job: Case, step: string) => bank.requests.indexOf(bank.of(job.id, step)[0]!);
    expect(cases.filter((one, n) => at(one, "end") > at(behind[n]!, "start"))).toEqual([]);
    expect(await mesh.tasks.deadLetters.list()).toEqual([]);
  });

  test("that no code can match fails a replay, and runs again if the operator says so", async () => {
    using bank = await Bank.start();
    const mesh = await meshes.join();
    const stuck = caseOf("listener", "parallel", ["second"], random);
    await leaveOpen(meshes, mesh, bank, NINTH_RELEASE, [stuck]);
    const access = ["--server", meshes.broker.url, "--mesh", meshes.name];
    const program = join(import.meta.dirname, "programs", "collector.ts");
    const replay = ["replay", "--open", "collector", "--definition", program, ...access];
    const tried = await plexus(replay, { alone: true });
    expect(tried).toMatchObject({ code: 1, stdout: expect.stringContaining('repeated "charge"') });
    await startHost(meshes, bank, "current", "second");
    const behind = await expectHeld(mesh, bank, [stuck]);
    const [{ id } = { id: "" }] = await mesh.tasks.deadLetters.list();
    const retry = ["dlq", "retry", id, "--run", "charge", "--yes", ...access];
    expect(await plexus(retry)).toMatchObject({ code: 0 });
    await expectEnded(bank, behind, "second");
    expect(bank.of(stuck.id, "open")).toHaveLength(1);
    expect(bank.of(stuck.id, "end")).toHaveLength(1);
  });

  test("holds its key in a secured mesh too, where an operator discards it", async () => {
    using bank = await Bank.start();
    const graph = { graph: "dunning" };
    await using secured = await startSecured(
      [
        role("host", {
          hosts: [Collector, Debtor, graph],
          subscribes: [Notices],
          follows: [{ source: Book, name: "audit" }],
        }),
      ],
      { log: silent },
    );
    const host = {
      broker: secured,
      name: secured.mesh,
      creds: await secured.issue("host", "host"),
    };
    const cases = ORDERED.map((kind) => caseOf(kind, "parallel", [], random));
    const { admin } = secured;
    await leaveOpen(host, admin, bank, NINTH_RELEASE, cases);
    await startHost(host, bank, "current", "second");
    const behind = await expectHeld(admin, bank, cases);
    for (const { id } of await admin.tasks.deadLetters.list())
      await admin.tasks.deadLetters.discard(id);
    await expectEnded(bank, behind, "second");
    expect(secured.brokers[0]!.log(1_000)).not.toMatch(/violation/i);
  });
});
