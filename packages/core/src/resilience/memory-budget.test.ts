import { beforeEach, expect, test, vi } from "vitest";
import { ByteCache, bytesInMemory } from "./byte-cache.ts";
import { MemoryBudget, type Room } from "./memory-budget.ts";

const KB = 1_000;
let measured: number;
let free: number;
let budget: MemoryBudget;
const reserve = (...sizes: number[]) => sizes.map((kb) => budget.reserve("task", "a", kb * KB));
const running = (rooms: Room[]) => rooms.map(({ pending }) => pending === undefined);

beforeEach(() => {
  vi.useFakeTimers();
  measured = free = Infinity;
  budget = new MemoryBudget(100 * KB, { used: () => measured, free: () => free });
});

test("work waits in its order until earlier work ends, shrinks or gives up", () => {
  const rooms = reserve(60, 30, 5, 50, 5);
  expect(running(rooms)).toEqual([true, false, false, false, false]);

  rooms[0]!.resize(20 * KB);
  expect(running(rooms)).toEqual([true, true, true, false, false]);
  rooms[3]![Symbol.dispose]();
  expect(budget.uses.task).toEqual({ bytes: 60 * KB, waiting: 0 });
  for (const room of rooms) room[Symbol.dispose]();
  expect([budget.uses.task.bytes, vi.getTimerCount()]).toEqual([0, 0]);
});

test("a piece that is larger than the budget runs alone in its queue", () => {
  const rooms = reserve(1, 500, 1);
  expect(running(rooms)).toEqual([true, false, false]);
  rooms[0]![Symbol.dispose]();
  expect(running(rooms)).toEqual([true, true, false]);
});

test("a full budget still admits one piece of another queue, and small work of another use", () => {
  reserve(70);
  const children = [1, 2].map(() => budget.reserve("task", "child", 20 * KB));
  const turns = [1, 2, 3].map(() => budget.reserve("thread", "chat", 4 * KB));
  expect(running([...children, ...turns])).toEqual([true, false, true, true, false]);
});

const leaf = (queue: string, kb: number) => budget.reserve("files", queue, kb * KB, { leaf: true });

test("a large leaf runs without the leaves of other queues, and small ones do not starve it", () => {
  const rooms = [leaf("small", 5), leaf("large", 500), leaf("small", 5), leaf("large", 500)];
  expect(running(rooms)).toEqual([true, false, false, false]);
  rooms[0]![Symbol.dispose]();
  expect(running(rooms)).toEqual([true, true, false, false]);
  rooms[1]![Symbol.dispose]();
  expect(running(rooms)).toEqual([true, true, true, false]);
});

test("oversized pieces of different queues take turns for a while, but a child does not wait", () => {
  const rooms = [0, 0, 0, 1].map((depth, at) =>
    budget.reserve("task", `${at}`, 500 * KB, { depth }),
  );
  expect(running(rooms)).toEqual([true, false, false, true]);
  rooms[0]![Symbol.dispose]();
  vi.advanceTimersByTime(29_000);
  expect(running(rooms)).toEqual([true, true, false, true]);
  vi.advanceTimersByTime(2_000);
  expect(running(rooms)).toEqual([true, true, true, true]);
});

test("an oversized child waits until the free memory holds it beside its parent", () => {
  budget.reserve("task", "parent", 500 * KB, { depth: 0 });
  free = 200 * KB;
  const child = budget.reserve("request", "child", 500 * KB, { depth: 1 });
  vi.advanceTimersByTime(120_000);
  expect(running([child])).toEqual([false]);
  free = 300 * KB;
  vi.advanceTimersByTime(1_000);
  expect(running([child])).toEqual([true]);
});

test("a stream of small pieces does not starve a large one", () => {
  measured = 50 * KB;
  const [first, large] = reserve(1, 500);
  const small = [first!];
  for (let round = 0; round < 8; round++) {
    small.push(...reserve(1));
    vi.advanceTimersByTime(3_000);
    if (!small[0]!.pending) small.shift()![Symbol.dispose]();
  }
  expect(running([large!])).toEqual([true]);
});

test("a large piece runs beside an idle holder that never ends, unless the memory is in use", () => {
  const rooms = reserve(1, 500);
  vi.advanceTimersByTime(60_000);
  expect(running(rooms)).toEqual([true, false]);
  measured = 50 * KB;
  vi.advanceTimersByTime(1_000);
  expect(running(rooms)).toEqual([true, true]);
});

test("caches keep small entries beside a piece that is larger than the budget", () => {
  const cache = new ByteCache<string, number>({ budget });
  reserve(500);
  cache.set("small", 1, KB);
  expect(cache.get("small")).toBe(1);
});

test("a stalled queue admits its newest work, as far as the measured memory allows", () => {
  const rooms = reserve(70, 30, 30);
  vi.advanceTimersByTime(5_000);
  expect(running(rooms)).toEqual([true, false, false]);
  measured = 50 * KB;
  vi.advanceTimersByTime(1_000);
  expect(running(rooms)).toEqual([true, false, true]);
});

test("caches share a part of the budget, and give way to work", () => {
  const evicted: string[] = [];
  const open = () =>
    new ByteCache<string, null>({ budget, evicted: (_, key) => void evicted.push(key) });
  const [large, small] = [open(), open()];
  small.set("small", null, 5 * KB);
  for (const key of ["first", "second", "third"]) large.set(key, null, 10 * KB);
  expect(evicted).toEqual(["first"]);

  reserve(90);
  expect(evicted).toEqual(["first", "second", "third"]);
  small.clear();
  expect(budget.cachedBytes).toBe(0);
});

test("the size of a value counts its texts and bytes, and a circle only once", () => {
  const value = new Map<string, unknown>([
    ["a", [{ text: "x".repeat(50 * KB) }, new Uint8Array(50 * KB)]],
  ]);
  value.set("self", value);
  expect(Math.floor(bytesInMemory(value) / KB)).toBe(100);
});
