import { MeshError } from "@plexus/core";
import { z } from "zod";
import { nowMs } from "../../../base/clock.ts";
import { unlessConflict } from "../../../base/expected-errors.ts";
import type { Charge } from "../../../runtime/message-chains.ts";
import type { TaskServices } from "../services.ts";
import { EXPENSE, storeExpense } from "./expenses.ts";

type Waiting = Charge & PromiseWithResolvers<number>;

const PATIENCE_MS = 30_000;
const CHARGE = z.object({
  key: z.string().regex(/^\w{1,64}$/),
  calls: z.number().int(),
  messages: z.number().int().positive(),
});

/**
 * Keeps the counts of budgets of `calls` among the effects, whose sweep deletes them. A record is
 * named after the total before it, and holds the new total. The stream keeps only the first record
 * of a name, so two processes cannot spend the same calls.
 */
export class CallCounts {
  readonly #services: TaskServices;
  readonly #waiting = new Map<string, Waiting[]>();

  constructor(services: TaskServices) {
    this.#services = services;
  }

  /** Resolves with the total that a charge needs. A total above its `calls` is not stored. */
  async add(given: unknown): Promise<number> {
    const { data: expense } = EXPENSE.safeParse(given);
    if (expense) return storeExpense(this.#services, expense, nowMs() + PATIENCE_MS).then(() => 0);
    const { data: charge } = CHARGE.safeParse(given); // another process may have sent it
    if (charge === undefined) throw new MeshError("BAD_MESSAGE", "Nothing to count.");
    const one = { ...charge, ...Promise.withResolvers<number>() };
    const queue = this.#waiting.getOrInsertComputed(charge.key, () => []);
    if (queue.push(one) === 1) void this.#drain(charge.key, queue);
    return one.promise;
  }

  /** The charges that arrive during one write share the next. */
  async #drain(key: string, queue: Waiting[]): Promise<void> {
    while (queue.length > 0) {
      const batch = [...queue];
      const patience = { untilMs: nowMs() + PATIENCE_MS };
      try {
        await this.#services.retryUntilDecided(() => this.#store(`calls_${key}`, batch), patience);
      } catch (error) {
        for (const one of batch) one.reject(error);
      }
      queue.splice(0, batch.length);
    }
    this.#waiting.delete(key);
  }

  async #store(id: string, batch: readonly Waiting[]): Promise<void> {
    const { js, store, runtime } = this.#services;
    for (const untilMs = nowMs() + PATIENCE_MS; nowMs() < untilMs;) {
      const last = await js.last(store.effects, runtime.subjects.effect(id, "*"));
      const before = last ? Number(Buffer.from(last.data).toString()) : 0;
      let total = before;
      const answers = batch.map(({ calls, messages, resolve }) => {
        const needed = total + messages;
        if (needed <= calls) total = needed;
        return () => resolve(needed);
      });
      const subject = runtime.subjects.effect(id, String(before));
      const write = () => store.effectWrites.publish(subject, Buffer.from(String(total)), {});
      if (total > before && !(await unlessConflict(write()))) continue;
      for (const answer of answers) answer();
      return;
    }
    throw new MeshError("TIMEOUT", "Other processes keep changing the count of a budget of calls.");
  }
}
