import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type Mesh } from "@plexus/mesh";
import { seededRandom } from "@plexus/testing";
import * as workflow from "@plexus/workflow";
import { describe, expect, test } from "vitest";
import { plexus } from "../support/cli.ts";
import { silent, upTo, useMeshes } from "../support/mesh.ts";
import * as collecting from "./programs/collecting.ts";
import { Bank } from "./support/bank.ts";
import { openSecuredStore, openStore } from "./support/fixtures.ts";
import { OldRelease } from "./support/old-release.ts";
import { startHost } from "./support/processes.ts";
import type { Release } from "./support/releases.ts";

const SOON = { timeout: 60_000 };
const meshes = useMeshes();

type Job = collecting.Job;

/** The ways to give a job to a mesh, with the code of one release. */
function sendersOf(mesh: Mesh, contracts = collecting, { remoteGraph } = workflow) {
  const { Book, Collector, Debtor, Groups, Jobs, Notices } = contracts;
  return {
    task: (job) => mesh.submit(Collector, "task", job),
    listener: (job) => mesh.publish(Jobs, job),
    group: (job) => mesh.publish(Groups, job),
    command: (job) => mesh.get(Debtor, job.key).collect.send(job),
    subscription: (job) => mesh.publish(Notices, job),
    follower: (job) => mesh.journal(Book).append(job.key, { type: "due", data: job }),
    run: async (job) =>
      void remoteGraph(mesh, "dunning")
        .invoke({ job }, { thread: job.id })
        .catch(() => undefined),
  } satisfies Record<string, (job: Job) => Promise<unknown>>;
}
type Kind = keyof ReturnType<typeof sendersOf>;

/** A job, and the step in which its first host dies. */
interface Case extends Job {
  readonly kind: Kind;
  readonly stop: string;
}

function caseOf(kind: Kind, shape: Job["shape"], keysAt: string[]): Case {
  const id = [kind, shape, ...keysAt].join("-");
  const random = seededRandom(id.length);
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

const hostAs = (bank: Bank, by: string) => startHost(meshes, "collector", by, bank.url);

/** Lets the host "first" begin the cases, and kills it when each is in its stop. Returns the bank's requests. */
async function leaveOpen(old: OldRelease, cases: Case[], creds?: (user: string) => string) {
  using bank = await Bank.start();
  const host = await old.host("collector", "first", bank.url, creds?.("host") ?? "");
  const mesh = await old.join(creds && { creds: creds("admin") });
  const senders = sendersOf(mesh, old.module("collecting"), old.workflow);
  for (const { kind, stop, ...job } of cases) {
    bank.stops.set(job.id, stop);
    await senders[kind](job);
  }
  await expect.poll(() => bank.unstopped, SOON).toEqual([]);
  await host.kill("SIGKILL");
  return bank.requests;
}

/** Opens a store in which these cases are open, and starts a bank that remembers them. */
async function openCases(release: Release, name: string, cases: Case[]): Promise<Bank> {
  return Bank.start(await openStore(meshes, release, name, (old) => leaveOpen(old, cases)));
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
  for (const { kind, stop: _, ...job } of [...behind, ...beside]) await sendersOf(mesh)[kind](job);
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

const inTasksAndListeners = (shapes: Job["shape"][], keysAt: string[]) =>
  shapes.flatMap((shape) => [caseOf("task", shape, keysAt), caseOf("listener", shape, keysAt)]);

describe("open work", { timeout: 180_000 }, () => {
  test("of 0.9.0 continues, with its code or with keys, and repeats no recorded effect", async () => {
    const shapes: Job["shape"][] = ["once", "input", "repeated"];
    const cases = [
      ...inTasksAndListeners([...shapes, "nested"], []),
      ...inTasksAndListeners(shapes, ["second"]),
      caseOf("command", "repeated", ["second"]),
      caseOf("subscription", "repeated", []),
      caseOf("follower", "input", ["second"]),
      caseOf("run", "repeated", ["second"]),
    ];
    using bank = await openCases("0.9.0", "open-work", cases);
    await hostAs(bank, "second");
    await expectEnded(bank, cases, "second");
    expect(await (await meshes.join()).tasks.deadLetters.list()).toEqual([]);
  });

  test("of 0.10.0 continues in each kind, and repeats no recorded effect", async () => {
    const keyed = ["first", "second"];
    // The other kinds have one partition, which their first job holds.
    const concurrent: Kind[] = ["task", "listener", "group", "run"];
    const cases = [
      ...[...new Set([...ORDERED, ...concurrent])].map((kind) => caseOf(kind, "parallel", keyed)),
      ...concurrent.flatMap((kind) => [caseOf(kind, "nested", keyed), caseOf(kind, "input", [])]),
    ];
    using bank = await openCases("0.10.0", "open-work", cases);
    await hostAs(bank, "second");
    await expectEnded(bank, cases, "second");
    expect(await (await meshes.join()).tasks.deadLetters.list()).toEqual([]);
  });

  test("that 0.10.0 has parked is a dead letter that holds its key until it is discarded", async () => {
    const cases = [...ORDERED, "task" as const].map((kind) => caseOf(kind, "parallel", []));
    // Its one record of "charge" follows a failure, which matters only once the name is repeated.
    const late = caseOf("task", "late", []);
    const requests = await openStore(meshes, "0.9.0", "parked", async (old) => {
      using bank = await Bank.start(await leaveOpen(old, [...cases, late]));
      await using tenth = await OldRelease.open("0.10.0", old.place);
      const parking = await tenth.host("collector", "parking", bank.url);
      const mesh = await tenth.join();
      const waiting = async () =>
        (await mesh.tasks.list({ agent: "collector" })).map((one) => one.state);
      await expect.poll(waiting, SOON).toEqual(upTo(4).map(() => "submitted"));
      await expect.poll(() => bank.of(late.id, "start"), SOON).toHaveLength(2);
      await parking.kill("SIGTERM");
      return bank.requests;
    });
    using bank = await Bank.start(requests);
    const mesh = await meshes.join();

    const second = await hostAs(bank, "second");
    const behind = await expectHeld(mesh, bank, [...cases, late]);
    await second.kill("SIGKILL");
    await hostAs(bank, "third");
    const letters = () => mesh.tasks.deadLetters.list();
    const retriedAt = Date.now();
    for (const { id } of await letters()) await mesh.tasks.deadLetters.retry(id);
    const again = async () => (await letters()).filter(({ at }) => at >= retriedAt);
    await expect.poll(again, SOON).toMatchObject([...cases, late].map(() => DOUBT));
    await expectUnstarted(bank, behind);

    for (const { id } of await letters()) await mesh.tasks.deadLetters.discard(id);
    await expectEnded(bank, behind, "third");
    expect(await letters()).toEqual([]);
    const ids = new Set(cases.map(({ id }) => id));
    expect(bank.requests.filter(({ job, by }) => ids.has(job) && by !== "first")).toEqual([]);
  });

  test("whose repeats are renamed holds its key, and its retry with mended code goes first", async () => {
    // With one record only, nothing shows that the name is repeated.
    const cases = ORDERED.map((kind) => caseOf(kind, "repeated", ["renamed"]));
    for (const one of cases) Object.assign(one, { stop: "item 2" });
    using bank = await openCases("0.9.0", "repeats", cases);
    const mesh = await meshes.join();
    const renamed = await hostAs(bank, "renamed");
    const behind = await expectHeld(mesh, bank, cases);
    await renamed.kill("SIGTERM");
    await hostAs(bank, "mended");
    await expectUnstarted(bank, behind);
    for (const { id } of await mesh.tasks.deadLetters.list())
      await mesh.tasks.deadLetters.retry(id);
    await expectEnded(bank, [...cases, ...behind], "mended");
    const at = (job: Case, step: string) => bank.requests.indexOf(bank.of(job.id, step)[0]!);
    expect(cases.filter((one, n) => at(one, "end") > at(behind[n]!, "start"))).toEqual([]);
    expect(await mesh.tasks.deadLetters.list()).toEqual([]);
  });

  test("that no code can match fails a replay, and runs again if the operator says so", async () => {
    const stuck = caseOf("listener", "parallel", ["second"]);
    using bank = await openCases("0.9.0", "unmatched", [stuck]);
    const mesh = await meshes.join();
    const access = ["--server", meshes.broker.url, "--mesh", meshes.name];
    const program = join(import.meta.dirname, "programs", "collector.ts");
    const replay = ["replay", "--open", "collector", "--definition", program, ...access];
    const tried = await plexus(replay, { alone: true });
    expect(tried).toMatchObject({ code: 1, stdout: expect.stringContaining('repeated "charge"') });
    await hostAs(bank, "second");
    const behind = await expectHeld(mesh, bank, [stuck]);
    const [{ id } = { id: "" }] = await mesh.tasks.deadLetters.list();
    const retry = ["dlq", "retry", id, "--run", "charge", "--yes", ...access];
    expect(await plexus(retry)).toMatchObject({ code: 0 });
    await expectEnded(bank, behind, "second");
    expect(bank.of(stuck.id, "open")).toHaveLength(1);
    expect(bank.of(stuck.id, "end")).toHaveLength(1);
  });

  test("holds its key in a secured mesh too, where an operator discards it", async () => {
    const cases = ORDERED.map((kind) => caseOf(kind, "parallel", []));
    const place = await openSecuredStore(
      "0.9.0",
      "secured-work",
      (old) => {
        const { Book, Collector, Debtor, Notices } = old.module<typeof collecting>("collecting");
        const hosts = [Collector, Debtor, { graph: "dunning" }];
        const follows = [{ source: Book, name: "audit" }];
        return [old.core.role("host", { hosts, subscribes: [Notices], follows })];
      },
      (old, { creds }) => leaveOpen(old, cases, creds),
    );
    using bank = await Bank.start(place.notes);
    const servers = place.broker.url;
    const push = ["auth", "push", "--dir", place.dir, "--server", servers];
    expect(await plexus(push)).toMatchObject({ code: 0 });
    await using admin = await connect({
      servers,
      creds: place.creds("admin"),
      http: false,
      log: silent,
    });
    await startHost(place, "collector", "second", bank.url, place.creds("host"));
    const behind = await expectHeld(admin, bank, cases);
    for (const { id } of await admin.tasks.deadLetters.list())
      await admin.tasks.deadLetters.discard(id);
    await expectEnded(bank, behind, "second");
    expect(place.broker.log(1_000)).not.toMatch(/violation/i);
  });
});
