import { expect, test } from "vitest";
import { Semaphore, type Waiting } from "./semaphore.ts";

/** Work that writes down when it begins, and ends when it is told to. */
function recorder(semaphore: Semaphore) {
  const began: number[] = [];
  const work = (n: number): Waiting => ({ start: () => void began.push(n) });
  return { began, admit: (n: number) => semaphore.admit(work(n)) };
}

test("work begins at once while there are slots, then waits in order, then is refused", () => {
  const semaphore = new Semaphore(2, 2);
  const { began, admit } = recorder(semaphore);
  expect([1, 2, 3, 4, 5].map((n) => admit(n))).toEqual([true, true, true, true, false]);
  expect(began).toEqual([1, 2]);
  expect([semaphore.running, semaphore.queued]).toEqual([2, 2]);
  semaphore.release();
  expect(began).toEqual([1, 2, 3]);
  semaphore.release();
  semaphore.release();
  expect(began).toEqual([1, 2, 3, 4]);
  expect([semaphore.running, semaphore.queued]).toEqual([1, 0]);
});

test("a hundred thousand pieces of work that end as they begin neither overflow the stack nor keep the event loop", async () => {
  const semaphore = new Semaphore(1, 100_000);
  let done = 0;
  const instant: Waiting = {
    start: () => {
      done++;
      semaphore.release();
    },
  };
  semaphore.admit({ start: () => undefined });
  for (let n = 0; n < 100_000; n++) semaphore.admit(instant);
  semaphore.release();
  expect(done).toBeLessThan(1_000);
  await semaphore.idle();
  expect(done).toBe(100_000);
  expect([semaphore.running, semaphore.queued]).toEqual([0, 0]);
});

test("idle resolves once nothing runs and nothing waits", async () => {
  const semaphore = new Semaphore(1, 1);
  await semaphore.idle();
  const { admit } = recorder(semaphore);
  admit(1);
  admit(2);
  let idle = false;
  const waiting = semaphore.idle().then(() => (idle = true));
  semaphore.release();
  await Promise.resolve();
  expect(idle).toBe(false);
  semaphore.release();
  await waiting;
  expect(idle).toBe(true);
});

test("what waits can be dropped, and what runs goes on", () => {
  const semaphore = new Semaphore(1, 10);
  const { began, admit } = recorder(semaphore);
  for (const n of [1, 2, 3]) admit(n);
  expect(semaphore.clear()).toBe(2);
  expect([semaphore.running, semaphore.queued]).toEqual([1, 0]);
  semaphore.release();
  expect(began).toEqual([1]);
  expect(admit(4)).toBe(true);
});

test("light work does not overtake heavy work, and work above the capacity runs alone", () => {
  const semaphore = new Semaphore(10);
  const began: number[] = [];
  for (const weight of [6, 5, 1, 20]) semaphore.admit({ weight, start: () => began.push(weight) });
  expect(began).toEqual([6]);
  semaphore.release(2);
  expect(began).toEqual([6, 5, 1]);
  semaphore.release(9);
  expect(began).toEqual([6, 5, 1]);
  semaphore.release(1);
  expect([began.at(-1), semaphore.running]).toEqual([20, 20]);
});

test("a caller that gives up leaves the queue, and lets the lighter work behind it start", async () => {
  const semaphore = new Semaphore(10);
  const [first, middle] = [new AbortController(), new AbortController()];
  expect(semaphore.acquire(undefined, 6)).toBeUndefined();
  const heavy = semaphore.acquire(first.signal, 5);
  const dropped = semaphore.acquire(middle.signal, 2);
  const light = semaphore.acquire(undefined, 1);
  middle.abort(new Error("middle"));
  await expect(dropped).rejects.toThrow("middle");
  await expect(semaphore.acquire(middle.signal)).rejects.toThrow("middle");
  expect([semaphore.running, semaphore.queued]).toEqual([6, 2]);
  first.abort(new Error("first"));
  await expect(heavy).rejects.toThrow("first");
  await light;
  expect([semaphore.running, semaphore.queued]).toEqual([7, 0]);
});
