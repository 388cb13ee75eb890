import { MAX_DEATHS, waitingFor, currentWork } from "@plexus/core";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { Quarantine } from "./quarantine.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const HOUR = 3_600_000;
const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

interface Piece {
  name: string;
  ms: number;
  deaths: number;
  begun: number;
  limit?: number;
  kills?: true;
  /** The time after a host's start at which the piece reaches it. */
  arrivesMs?: number;
  child?: Piece;
  end?: "done" | "guilty";
  endedMs?: number;
}

const piece = (name: string, ms: number, more?: Partial<Piece>): Piece => ({
  name,
  ms,
  deaths: 0,
  begun: 0,
  ...more,
});
const many = (length: number, ms: number, more?: Partial<Piece>) =>
  Array.from({ length }, (_, n) => piece(`p${n}`, ms, more));

/** Starts one host after the other, until all pieces have ended. */
async function execute(...pieces: Piece[]): Promise<void> {
  const startMs = Date.now();
  const ends = new Map(pieces.map((one) => [one, Promise.withResolvers<void>()]));
  for (let open = pieces; open.length > 0; open = open.filter(({ end }) => !end)) {
    const quarantine = new Quarantine({ warn: () => undefined });
    const counted = new Set<Piece>();
    let alive = true;
    const run = async (one: Piece): Promise<void> => {
      await sleep(one.arrivesMs ?? 0);
      counted.add(one);
      const permit = quarantine.admit({
        ...one,
        describe: () => one.name,
        countDeath: async (counts) => (counts ? counted.add(one) : counted.delete(one)),
      });
      await permit.pending;
      const guilty = one.deaths >= (one.limit ?? MAX_DEATHS);
      if (!guilty) {
        one.begun++;
        await permit.run(() =>
          one.child ? waitingFor(currentWork(), ends.get(one.child)!.promise) : sleep(one.ms),
        );
        if (!alive) return;
        alive = !one.kills;
        if (!alive) return void vi.clearAllTimers();
      }
      Object.assign(one, { end: guilty ? "guilty" : "done", endedMs: Date.now() - startMs });
      counted.delete(one);
      ends.get(one)!.resolve();
      permit.end();
    };
    for (const one of open) void run(one);
    await vi.runAllTimersAsync();
    if (alive && open.some(({ end }) => !end)) throw new Error("Work waits for ever.");
    for (const one of counted) one.deaths++;
  }
}

const guilty = (...pieces: Piece[]) => pieces.filter(({ end }) => end === "guilty");

test("healthy work, and work that has lost one host, needs no wait, write or timer", () => {
  const quarantine = new Quarantine({ warn: () => undefined });
  for (const deaths of [0, 1]) {
    const permit = quarantine.admit({
      deaths,
      describe: expect.unreachable,
      countDeath: () => expect.unreachable(),
    });
    expect(permit.pending).toBeUndefined();
    permit.end();
  }
  expect(vi.getTimerCount()).toBe(0);
});

test.each(["a", "p15x", "z"])(
  "30 bystanders of deadly %s begin four times at most",
  async (name) => {
    const [deadly, others] = [piece(name, 500, { kills: true }), many(30, 3_000)];
    await execute(deadly, ...others);
    expect(guilty(deadly, ...others)).toEqual([deadly]);
    expect(deadly.begun).toBe(MAX_DEATHS);
    expect(Math.max(...others.map(({ begun }) => begun))).toBeLessThanOrEqual(4);
  },
);

test.each([2, 3])("a limit of %i deaths ends no bystander", async (limit) => {
  const [deadly, others] = [piece("a", 500, { kills: true, limit }), many(12, 3_000, { limit })];
  await execute(deadly, ...others);
  expect(guilty(deadly, ...others)).toEqual([deadly]);
});

test("500 innocent suspects need four rounds, and new work does not wait for them", async () => {
  const [fresh, suspects] = [piece("new", 10, { arrivesMs: 500 }), many(500, 1_000, { deaths: 2 })];
  await execute(fresh, ...suspects);
  expect(Math.max(...suspects.map(({ endedMs }) => endedMs!))).toBeLessThan(4_500);
  expect(fresh.endedMs).toBe(510);
});

test("a suspect that is to run alone waits for running work, and new work waits for the suspect", async () => {
  const others = [piece("before", 4_000), piece("after", 4_000, { arrivesMs: 1_000 })];
  await execute(piece("deadly", 2_000, { kills: true, deaths: 9 }), ...others);
  expect(others).toMatchObject([{ begun: 1 }, { begun: 1 }]);
});

test("a suspect that runs for an hour holds other work back for seconds", async () => {
  const others = [
    piece("new", 1, { arrivesMs: 1_000 }),
    piece("next", 1, { deaths: 3, arrivesMs: 1_000 }),
  ];
  await execute(piece("long", HOUR, { deaths: 3 }), ...others);
  for (const { endedMs } of others) expect(endedMs).toBeLessThan(11_000);
});

test.each([
  ["a", 500, 0],
  ["z", 500, 0],
  ["a", 60_000, 0],
  ["z", 500, 3_000],
])(
  "work of ten minutes outlives %s, which kills after %i ms and arrives after %i ms",
  async (name, ms, arrivesMs) => {
    const all = [piece(name, ms, { kills: true, arrivesMs }), piece("long", 600_000)];
    await execute(...all);
    expect(guilty(...all)).toEqual([all[0]]);
  },
);

test.each([0, 3_000])(
  "work of five hours outlives deadly work that arrives after %i ms",
  async (arrivesMs) => {
    const all = [piece("deadly", 500, { kills: true, arrivesMs }), piece("long", 5 * HOUR)];
    await execute(...all);
    expect(guilty(...all)).toEqual([all[0]]);
  },
);

test("a parent lets its deadly child run at once, and outlives it", async () => {
  const child = piece("child", 10, { kills: true, arrivesMs: 1_500 });
  const parent = piece("parent", 0, { child });
  await execute(parent, child);
  expect([parent.end, child.end]).toEqual(["done", "guilty"]);
  expect(parent.endedMs).toBeLessThan(25_000);
});
