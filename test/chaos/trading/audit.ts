import { mapConcurrently } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import {
  barsBefore,
  bookKey,
  type Fill,
  feedSchedule,
  ledgerHash,
  loadDataset,
  type RunPlan,
  simulate,
  StrategyName,
  tradingEntities,
} from "@plexus/trading";

const { risk, portfolio } = tradingEntities;

/** Returns a function that compares the brokers' journals with a simulation of the same session. */
export function auditOf(plan: RunPlan) {
  const schedule = feedSchedule(loadDataset(), plan);
  const calm = simulate({ ...plan, bars: barsBefore(schedule, plan.bars) });
  const expected = new Set(calm.orders.map(({ id }) => id));
  const books = schedule.instruments.flatMap(({ symbol }) =>
    StrategyName.options.map((strategy) => bookKey({ strategy, symbol })),
  );

  return async (mesh: Mesh) => {
    const assessed: string[] = [];
    const fills: Fill[] = [];
    await mapConcurrently(books, 8, async (book) => {
      for await (const { data } of mesh.get(risk, book).history()) assessed.push(data.order.id);
      for await (const { data } of mesh.get(portfolio, book).history()) fills.push(data);
    });
    const placed = new Set(assessed);
    const filled = new Set(fills.map(({ orderId }) => orderId));
    return {
      orders: expected.size,
      fills: fills.length,
      lost:
        calm.orders.filter(({ id }) => !placed.has(id)).length +
        calm.fills.filter(({ orderId }) => !filled.has(orderId)).length,
      twice: assessed.length - placed.size + fills.length - filled.size,
      unexpected: assessed.filter((id) => !expected.has(id)).length,
      isSameLedger: ledgerHash(fills) === calm.closing.ledgerHash,
    };
  };
}
