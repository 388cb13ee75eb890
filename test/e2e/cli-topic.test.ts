import { existsSync } from "node:fs";
import { agent, topic } from "@plexus/core";
import type { Mesh, TopicInfo, TopicLag } from "@plexus/mesh";
import { beforeEach, describe, expect, it } from "vitest";
import { z } from "zod";
import { inTurn, upTo, useMeshes } from "../support/mesh.ts";
import { PLEXUS, plexus, startShared, type CliResult } from "../support/cli.ts";
import { startProcess } from "../support/processes.ts";

const Tick = z.object({ symbol: z.string(), n: z.number() });
const Ticks = topic("ticks.{symbol}", { schema: Tick, durable: { partitions: 2 } });

const meshes = useMeshes();
let mesh: Mesh;

const env = () => ({ PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name });
const run = (...args: string[]): Promise<CliResult> => plexus(["topic", ...args], { env: env() });
const other = (...args: string[]) => plexus(args, { env: env() });

async function json<T>(...args: string[]): Promise<T> {
  const { code, stdout, stderr } = await run(...args, "--json");
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  return JSON.parse(stdout) as T;
}

async function replay(...args: string[]): Promise<{ sequence: number; value: { n: number } }[]> {
  const { code, stdout, stderr } = await run("replay", Ticks.name, ...args, "--json");
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  const lines = stdout.split("\n").filter((line) => line !== "");
  return lines.map((line) => JSON.parse(line) as { sequence: number; value: { n: number } });
}

const publish = (from: number, count: number): Promise<void> =>
  inTurn(upTo(count), (i) => {
    const n = from + i;
    return mesh.publish(Ticks, { symbol: n % 2 ? "odd" : "even", n }, { id: `tick-${n}` });
  });

beforeEach(async () => {
  mesh = await meshes.join();
});

describe("plexus topic ls", () => {
  it("lists the durable topics", async () => {
    expect((await run("ls")).stdout).toBe(`No durable topics in mesh ${meshes.name}.\n`);
    await publish(0, 5);
    const { code, stdout } = await run("ls");
    expect(code).toBe(0);
    expect(stdout).toMatch(
      /^TOPIC +PARTITIONS +EVENTS +SEQUENCES +BYTES +NEWEST +KEPT +CONSUMERS$/m,
    );
    expect(stdout).toMatch(/^ticks\.\{symbol\} +2 +5 +1-5 +\d+ +\d+s ago +7d/m);
    expect(await json<TopicInfo[]>("ls")).toMatchObject([{ topic: Ticks.name, events: 5 }]);
  });

  it("shows a deadline that comes before keep", async () => {
    const durable = { deleteUnhandledAfter: "2d" } as const;
    await mesh.publish(topic("scans", { schema: z.number(), durable }), 1);
    expect((await run("ls")).stdout).toMatch(/^scans .* ago +2d/m);
  });
});

describe("plexus topic lag", () => {
  it("shows how far the subscriptions are, of one topic or of all", async () => {
    const reader = await meshes.join();
    const subscription = await reader.subscribe(Ticks, () => undefined, { name: "ledger" });
    await publish(0, 3);
    await expect.poll(() => mesh.topics.lag(Ticks)).toMatchObject([{ pending: 0, ackPending: 0 }]);
    await subscription.unsubscribe();
    await publish(3, 4);
    const { code, stdout } = await run("lag");
    expect(code).toBe(0);
    expect(stdout).toMatch(/^ticks\.\{symbol\} +ledger +4( +0)+ +\d+s ago +[12] +\d+s +0 +-$/m);
    const lag = { subscription: "ledger", partitions: 2, pending: 4, givenUp: 0 };
    expect(await json<TopicLag[]>("lag", Ticks.name)).toMatchObject([lag]);
  });

  it("exits 3 when there is no such topic", async () => {
    const { code, stderr } = await run("lag", "nothing");
    expect(code).toBe(3);
    expect(stderr).toMatch(/^plexus topic lag: NO_TOPIC: .*nothing.*`plexus topic ls`.*\n$/);
  });
});

it("plexus topic shows a stuck key, and pauses, rewinds, resumes and removes its subscription", async () => {
  const which = [Ticks.name, "ledger"];
  await publish(0, 2);
  const member = await mesh.subscribe(Ticks, () => Promise.reject(new Error("no books")), {
    name: "ledger",
    from: "new",
    maxDeliveries: 99,
  });
  await publish(2, 1);
  await expect
    .poll(async () => (await run("stuck", ...which)).stdout)
    .toMatch(/^even +3 +\d+s +0 +retrying/m);
  expect(await json("pause", ...which)).toMatchObject({ paused: true });
  expect((await run("lag")).stdout).toMatch(/paused$/m);
  await member.unsubscribe();
  expect((await run("rewind", ...which)).code).toBe(2);
  expect((await run("rewind", ...which, "--from", "1h")).stdout).toContain(
    "3 open events, and is still paused.\nThis repeats 2 events of ledger.",
  );
  await run("resume", ...which);
  expect(await json("lag")).toMatchObject([{ paused: false }]);
  expect(await json("remove", ...which)).toMatchObject({ removed: true });
  expect((await run("pause", ...which)).code).toBe(3);
});

it("an operator finds a listener's event, is told of its backlog, and skips it after a count", async () => {
  const which = [Ticks.name, "books.add"];
  const Books = agent("books", { capabilities: { add: { on: Ticks } } });
  const hosted = await mesh.host(Books, { add() {} });
  await run("pause", ...which);
  await publish(0, 6);
  await expect.poll(() => mesh.topics.lag(Ticks)).toMatchObject([{ pending: 4, ackPending: 2 }]);
  await hosted.drain();
  const [found] = JSON.parse((await other("task", "ls", "--search", "tick-1", "--json")).stdout);
  expect((await other("task", "show", found.id)).stdout).toContain("event tick-1, key odd");
  expect((await other("task", "ls", "--search", "odd")).stdout).toContain("event tick-1");
  const search = (...flags: string[]) => other("task", "ls", "--search", "tick-3", ...flags);
  expect((await search()).stdout).toMatch(/tick-3 +4 +books\.add +waiting .* paused/);
  expect((await run("skip", ...which, "--key", "odd", "--key", "even", "--yes")).code).toBe(2);
  expect((await other("task", "cancel", "--all")).stderr).toContain("plexus topic skip");
  expect((await other("doctor")).stdout).toMatch(/books\.add has 6 open events/);
  expect((await run("skip", ...which, "--yes")).code).toBe(2);
  expect(await run("skip", ...which, "--key", "odd")).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("would skip 3 events"),
  });
  expect(await json("skip", ...which, "--all", "--yes")).toMatchObject({ events: 6 });
  expect(await json("lag")).toMatchObject([{ pending: 0, ackPending: 0 }]);
  const { stdout, stderr } = await search("--json");
  expect([JSON.parse(stdout), stderr]).toEqual([[], expect.stringMatching(/tick-3 .* skipped/)]);
});

it("a rewind counts the handled events that a listener selects, and not its open ones", async () => {
  const which = [Ticks.name, "books.add"];
  const on = { topic: Ticks, where: { symbol: "odd" } };
  await mesh.host(agent("books", { capabilities: { add: { on } } }), { add() {} });
  await publish(0, 6);
  await expect.poll(() => mesh.topics.lag(Ticks)).toMatchObject([{ pending: 0, ackPending: 0 }]);
  await run("pause", ...which);
  await publish(6, 4);
  await expect.poll(() => mesh.topics.lag(Ticks)).toMatchObject([{ pending: 1, ackPending: 1 }]);
  expect(await json("rewind", ...which, "--sequence", "3")).toMatchObject({ events: 2 });
});

it.skipIf(!existsSync("/usr/bin/script")).each([
  ["asks if its output is the terminal", "", "Nothing was changed"],
  ["asks nothing if its output is a pipe", "| cat", "This repeats 1 event"],
])("a rewind at a terminal %s", async (_, pipe, shown) => {
  await mesh.host(agent("books", { capabilities: { add: { on: Ticks } } }), { add() {} });
  await publish(0, 1);
  await expect.poll(() => mesh.topics.lag(Ticks)).toMatchObject([{ pending: 0, ackPending: 0 }]);
  const line = `${PLEXUS.join(" ")} topic rewind '${Ticks.name}' books.add --all ${pipe}`;
  await using terminal = startProcess(["/usr/bin/script", "-qec", line, "/dev/null"], {
    env: { ...process.env, ...env() },
  });
  terminal.stdin.write("no\n");
  expect((await terminal.result).stdout).toContain(shown);
});

describe("plexus topic replay", () => {
  it("prints what is stored, from anywhere", async () => {
    await publish(0, 6);
    const { code, stdout } = await run("replay", Ticks.name);
    expect(code).toBe(0);
    expect(stdout).toMatch(
      /^\d{4}-\d\d-\d\d [\d:.]+ 1 ticks\.even\.p\d {2}\{ symbol: 'even', n: 0 \}$/m,
    );
    expect(stdout.trimEnd().split("\n")).toHaveLength(6);
    const all = await replay();
    expect(all.map(({ value }) => value.n)).toEqual(upTo(6));
    expect(all[0]).toMatchObject({ sequence: 1, id: "tick-0", sender: mesh.client });
    expect((await replay("--sequence", "5")).map(({ sequence }) => sequence)).toEqual([5, 6]);
    expect((await replay("--count", "2")).map(({ sequence }) => sequence)).toEqual([1, 2]);
    expect(await replay("--where", "symbol=odd")).toHaveLength(3);
    expect(await replay("--from", "1h")).toHaveLength(6);
    expect(await replay("--from", new Date(Date.now() + 60_000).toISOString())).toEqual([]);
  });

  it("follows, until it is interrupted", async () => {
    await publish(0, 2);
    await using following = startShared(
      ["topic", "replay", Ticks.name, "--follow", "--json"],
      env(),
    );
    await following.waitForLine('"n":1', 20_000);
    await publish(2, 1);
    await following.waitForLine('"n":2');
    expect((await following.kill("SIGINT")).code).toBe(130);
  });

  it("exits 2 for what makes no sense, 3 for an unknown topic", async () => {
    expect((await run("replay", "nothing")).code).toBe(3);
    expect((await run("replay", "x", "--from", "yesterday")).code).toBe(2);
    expect((await run("replay", "x", "--where", "symbol")).code).toBe(2);
    expect((await run("replay", "x", "--from", "1h", "--sequence", "1")).code).toBe(2);
    expect((await run()).code).toBe(2);
  });
});
