import { bookKey, takeSeat, tradingAgents, tradingEntities } from "@plexus/trading";
import { expect, test } from "vitest";
import { useMeshes } from "../support/mesh.ts";
import { expected } from "../support/trading.ts";

const meshes = useMeshes();

test("a batch with many orders of each book trades as the simulation does, also when it runs again", async () => {
  const { orders, fills, rejections } = expected({ symbols: 2, seed: 1, bars: 6_000 });
  const books = Map.groupBy(fills, bookKey);
  expect(Math.max(...Array.from(books.values(), ({ length }) => length))).toBeGreaterThan(10);
  expect(rejections).not.toEqual([]);
  const mesh = await meshes.join();
  await using seats = new AsyncDisposableStack();
  const failures: unknown[] = [];
  for (const role of ["risk", "portfolio", "order"] as const)
    seats.use(await takeSeat(mesh, { role, index: 0, of: 1 }, (error) => failures.push(error)));

  const batch = orders.map((order) => ({ order, dueAt: 0, sentAt: 0 }));
  const run = async () => (await mesh.submit(tradingAgents.order, "executeBatch", batch)).result();
  const answers = await run();
  expect(await run()).toEqual(answers);

  const filled = orders.flatMap(({ id }) =>
    answers[id]!.status === "filled" ? answers[id]!.fill : [],
  );
  expect(Map.groupBy(filled, bookKey)).toEqual(books);
  expect(Object.keys(answers)).toHaveLength(fills.length + rejections.length);
  for (const [key, own] of books) {
    const booked = await mesh.get(tradingEntities.portfolio, key).fills({ from: 0 });
    expect(booked.fills).toEqual(own);
  }
  expect(failures).toEqual([]);
});
