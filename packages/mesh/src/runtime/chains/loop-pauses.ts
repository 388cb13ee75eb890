import { hash } from "node:crypto";
import { BoundedMap, MeshError, type Loop, type PastFailure } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Chains, CountReturn, PausedLoop } from "../message-chains.ts";
import type { Runtime } from "../runtime.ts";

/** A loop pauses when its work has come back this often, in all its branches together. Tests lower it. */
export const loopLimit = { returns: 1_000 };
/** A process that has seen so many returns names the loop, so that an operator can stop it sooner. */
const NOTED_RETURNS = 100;
/** Paused work polls at least every five minutes, which renews its report. */
const SHOWN_MS = 15 * 60_000;
const MAX_SHOWN = 100;

/** Pauses the stored work that has come round a loop too often, and reports such loops. */
export class LoopPauses {
  readonly #runtime: Runtime;
  readonly #paused = new BoundedMap<string, { loop: PausedLoop; atMs: number }>(MAX_SHOWN);
  readonly #seen = new BoundedMap<string, number>(MAX_SHOWN);

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  readonly admit: Chains["loops"]["admit"] = ({ loop, cascade, limits }, last, count) => {
    if (!loop?.counts || limits?.accounts.some(({ calls }) => calls !== undefined))
      return undefined;
    const stop = this.#runtime.halts.stopLoop({ cascade, loop });
    return stop ? Promise.resolve(stop) : this.#check(loop, last, count);
  };

  readonly pausedAt: Chains["loops"]["pausedAt"] = ({ loop }, last) => {
    if (!loop || this.#runtime.halts.stops.has(loop.id)) return undefined;
    const returns = this.limitOf(loop.id);
    if (last?.subject !== `loop ${returns}`) return undefined;
    return { id: loop.id, way: loop.way.join(" → "), returns };
  };

  get paused(): PausedLoop[] {
    const { stops } = this.#runtime.halts;
    return [...this.#paused.values()]
      .flatMap(({ loop, atMs }) => (nowMs() - atMs < SHOWN_MS ? loop : []))
      .filter(({ id, returns }) => returns === this.limitOf(id) && !stops.has(id));
  }

  async #check(loop: Loop, last: PastFailure | undefined, count: CountReturn) {
    const { id, way } = loop;
    const limit = this.limitOf(id);
    const subject = `loop ${limit}`;
    if (last && !/^loop \d+$/.test(last.subject ?? "")) return undefined; // it was counted before
    // Paused work asks again only after an order, because the count may have expired meanwhile.
    const key = hash("sha256", `loop ${id}`, "hex").slice(0, 24);
    if (last?.subject !== subject && (await count(key, limit))) return this.#note(loop, limit);
    if (this.#runtime.halts.stops.has(id)) {
      const text = `The work has come round a loop of the stopped cascade ${id}, but may also serve another cascade. A retry handles it.`;
      return new MeshError("CONFLICT", text, { retryable: false });
    }
    const text = `A loop is paused after ${limit} returns. Continue it with plexus task continue '${id}', or stop it with plexus task cancel --cascade. A handler that should tick forever waits with Plexus's sleep(), not with setTimeout.`;
    const paused = { id, way: way.join(" → "), returns: limit };
    this.#runtime.waits.listen();
    if (this.#paused.get(id)?.loop.returns !== limit)
      this.#runtime.log.warn({ loop: paused }, text);
    this.#paused.set(id, { loop: paused, atMs: nowMs() });
    const wait = { ms: Number.MAX_SAFE_INTEGER, subject, reason: "loop" };
    return new MeshError("HALTED", text, { retryable: true, details: { wait } });
  }

  #note({ id, way }: Loop, limit: number): undefined {
    const returns = (this.#seen.get(id) ?? 0) + 1;
    this.#seen.set(id, returns);
    if (returns !== NOTED_RETURNS) return;
    const text = `Work has come round a loop ${returns} times, and pauses at ${limit}. Stop it sooner with plexus task cancel --cascade '${id}'.`;
    this.#runtime.log.warn({ loop: { id, way: way.join(" → "), returns } }, text);
  }

  limitOf(id: string): number {
    return (
      this.#runtime.halts.continued?.find(({ loop }) => loop === id)?.limit ?? loopLimit.returns
    );
  }
}
