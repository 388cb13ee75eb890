import { setImmediate } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import type { OrderAnswer, PlacedOrder } from "../contracts/contracts.ts";
import { OrderBatches } from "./order-batches.ts";

const placed = (id: string) => ({ order: { id } }) as PlacedOrder;
const answerTo = (orderId: string) => ({ status: "filled", fill: { orderId } }) as OrderAnswer;

/** @param stored the order ids of each batch, to which the strategy adds */
function openStrategy(stored: string[][], answered = { value: 0 }, everyMs?: number) {
  const submit = async (number: number, orders: PlacedOrder[]) => {
    const ids = (stored[number] ??= orders.map(({ order }) => order.id));
    await setImmediate();
    return Object.fromEntries(ids.map((id) => [id, answerTo(id)]));
  };
  const batches = new OrderBatches(answered, submit, everyMs);
  return async function tradeBook(...ids: string[]): Promise<void> {
    for (const id of ids) expect(await batches.place(placed(id))).toEqual(answerTo(id));
  };
}

test("the orders that wait share a batch", async () => {
  const stored: string[][] = [];
  const tradeBook = openStrategy(stored);
  await Promise.all([tradeBook("a1", "a2", "a3"), tradeBook("b1", "b2"), tradeBook("c1")]);
  expect(stored).toEqual([["a1", "b1", "c1"], ["a2", "b2"], ["a3"]]);
});

/** Makes the first period end in 1 ms. The next one would outlast the test. */
function openPeriodic(stored: string[][]) {
  const everyMs = 3_600_000;
  const clock = vi
    .spyOn(Date, "now")
    .mockReturnValue(0)
    .mockReturnValueOnce(everyMs - 1);
  onTestFinished(() => clock.mockRestore());
  const tradeBook = openStrategy(stored, { value: 0 }, everyMs);
  return (...ids: string[]) => Promise.all(ids.map((id) => tradeBook(id)));
}

test("a full batch takes a busy book's oldest orders, and the others follow in order at once", async () => {
  const stored: string[][] = [];
  const ids = Array.from({ length: 600 }, (_, number) => `a${number}`);
  await openPeriodic(stored)(...ids);
  expect(stored).toEqual([ids.slice(0, 512), ids.slice(512)]);
});

test("a strategy reads the batches that another process has stored without a pause", async () => {
  const stored = [["a1"], ["b1"]];
  await openPeriodic(stored)("a1", "a2", "b1");
  expect(stored).toEqual([["a1"], ["b1"], ["a2"]]);
});

test("the size of a batch is limited", async () => {
  const stored: string[][] = [];
  const tradeBook = openStrategy(stored);
  await Promise.all(Array.from({ length: 1_100 }, (_, book) => tradeBook(`book${book}-1`)));
  expect(stored.map(({ length }) => length)).toEqual([512, 512, 76]);
});

test.each([0, 2, 3])(
  "a restarted strategy that knows of %i of 3 batches stores only the orders that they lack",
  async (value) => {
    const stored = [["b1"], ["a1", "b2"], ["a2"]];
    const answered = { value };
    const tradeBook = openStrategy(stored, answered);
    await Promise.all([tradeBook("c1"), tradeBook("a1", "a2", "a3")]);
    await tradeBook("b1", "b2", "b3");
    expect(stored.slice(3)).toEqual([["c1", "a3"], ["b3"]]);
    expect(answered.value).toBe(5);
  },
);

test("a batch that fails rejects its orders", async () => {
  const batches = new OrderBatches({ value: 0 }, () => Promise.reject(new Error("no broker")));
  await expect(batches.place(placed("a1"))).rejects.toThrow("no broker");
});
