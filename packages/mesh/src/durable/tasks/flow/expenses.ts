import { hash } from "node:crypto";
import { z } from "zod";
import { ifReadable, unlessConflict } from "../../../base/expected-errors.ts";
import type { Expense } from "../../../runtime/message-chains.ts";
import type { TaskServices } from "../services.ts";

/* Expenses are kept among the effects, whose sweep deletes them like the counts of calls. */

export const EXPENSE = z.object({
  cascade: z.string(),
  id: z.string().regex(/^\w{26}$/),
  name: z.string(),
  task: z.string().optional(),
  nanoUsd: z.number(),
  unpriced: z.boolean(),
});

/** The id under which the effects have the expenses of a cascade or a payer. */
export function expensesId(cascade: string): string {
  return `calls_${hash("sha256", cascade, "hex").slice(0, 24)}`;
}

export async function storeExpense(
  services: TaskServices,
  expense: Expense,
  untilMs: number,
): Promise<void> {
  const { store, runtime } = services;
  const subject = runtime.subjects.effect(expensesId(expense.cascade), expense.id);
  const write = () => store.effectWrites.publish(subject, Buffer.from(JSON.stringify(expense)), {});
  await services.retryUntilDecided(() => unlessConflict(write()), { untilMs });
}

export function readExpense(data: Uint8Array): Expense | undefined {
  return ifReadable(() => EXPENSE.parse(JSON.parse(Buffer.from(data).toString())));
}
