import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import type { OrderAnswer, PlacedOrder } from "../contracts/contracts.ts";
import { OrderBatches } from "./order-batches.ts";

const placed = (id: string) => ({ order: { id } }) as PlacedOrder;
const answerTo = (orderId: string) => ({ status: "filled", fill: { orderId } }) as OrderAnswer;

/** @param stored the order ids of each batch, to which the strategy adds */
function openStrategy(stored: string[][], answered = { value: 0 }) {
  const batches = new OrderBatches(answered, async (number, orders) => {
    const ids = (stored[number] ??= orders.map(({ order }) => order.id));
    await setImmediate();
    return Object.fromEntries(ids.map((id) => [id, answerTo(id)]));
  });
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

test("the size of a batch is limited", async () => {
  const stored: string[][] = [];
  const tradeBook = openStrategy(stored);
  await Promise.all(Array.from({ length: 300 }, (_, book) => tradeBook(`book${book}`)));
  expect(stored.map(({ length }) => length)).toEqual([128, 128, 44]);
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
