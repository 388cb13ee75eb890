// The contracts that the scenarios share, and the audit with which each of them ends.
import { agent, topic } from "@plexus/core";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { z } from "zod";
import type { Order } from "./ledger.ts";
import { LEASE_MS, type Process, type Role, type Run } from "./run.ts";

const schema = z.object({ customer: z.string(), item: z.string() });
const Orders = topic("orders.{customer}", { schema, durable: true });
export const Receipts = topic("receipts", { schema: z.string(), durable: true });

/** No fault of the sweep may use an attempt. With only one, a fault that does leaves a dead letter. */
const durable = {
  ackWait: LEASE_MS,
  retry: { attempts: 1, wait: "1h", first: "50ms", max: "200ms" },
} as const;
export const Shop = agent("shop", { capabilities: { sell: { on: Orders, durable } } });
export const Till = agent("till", {
  capabilities: { sell: { input: schema, output: z.void(), durable } },
});
export const HOSTING = { drainTimeout: "100ms" } as const;

/** A handler that pays for an order in an effect, and emits its receipt. */
export function selling(process: Process, pay?: () => Promise<unknown>) {
  return async (order: Order, context: TaskContext): Promise<void> => {
    process.ledger.began(order, context.id);
    const paid = await context.effect(["pay"], async (idempotencyKey) => {
      const result = process.ledger.ran(order.item, idempotencyKey);
      await pay?.();
      return result;
    });
    process.ledger.recorded(order.item, paid);
    context.emit(Receipts, order.item);
    process.ledger.handled(order.item);
  };
}

/** Publishes an order for each item. An item's first letter is its customer. */
export async function placeOrders(run: Run, client: Role, ...items: string[]): Promise<void> {
  for (const item of items) {
    const one = { customer: item[0]!, item };
    run.ledger.accepted(one);
    await run.command(client, (mesh) => mesh.publish(Orders, one, { id: item }));
  }
}

/** Plays a scenario, and notes in the run's ledger each promise that has not held. */
export async function audited(run: Run, play: (run: Run, auditor: Mesh) => Promise<void>) {
  const { ledger } = run;
  const auditor = await run.join();
  await auditor.subscribe(Receipts, (item) => void ledger.receipts.push(item), { from: "all" });
  await play(run, auditor);

  const letters = () => auditor.tasks.deadLetters.list();
  const isIdle = async () => (await queued(run)).length === 0;
  // A read may fail during an election, and the next one counts.
  const until = (what: string, holds: () => Promise<boolean>) =>
    run.until(what, () => holds().catch(() => false));
  await until("all work to end", async () => {
    const hasEnded = ledger.open.length === 0 || (await letters()).length > 0;
    return hasEnded && isIdle();
  });
  await run.end();
  await until("the list of dead letters", async () => {
    if (!(await isIdle())) return false;
    for (const { message } of await letters()) ledger.problems.push(`a dead letter: ${message}`);
    return true;
  });
  // The topic keeps its order, so a second copy of a receipt would come before this one.
  await until("the last receipt", async () => {
    await auditor.publish(Receipts, "last", { id: "last" });
    return ledger.receipts.includes("last");
  });
  ledger.checkReceipts();
}

/** The subjects of the tasks that a handler has seen, and that are still in the queue. */
export async function queued({ site, name, ledger }: Run): Promise<string[]> {
  if (ledger.tasks.size === 0) return [];
  const subjects_filter = `${name}.task.*.*.*.*.*`; // the receipt of a lone task has one token more
  const { state } = await site.manager.streams.info(`${name}-tasks`, { subjects_filter });
  return Object.keys(state.subjects ?? {}).filter((one) =>
    ledger.tasks.has(one.split(".").at(-1)!),
  );
}
