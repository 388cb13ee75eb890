import { enclosingTimeouts, runningHandler, tracing } from "@plexus/core";
import type { Claim } from "./timetable.ts";

/** The longest wait in place, for work that can be postponed and for a call that stays. */
const PATIENCE_MS = { postponed: 5_000, stays: 10_000 };

/** The work that calls a service. Its timeouts stand still until this is disposed. */
export class Caller implements Disposable {
  readonly #scope = runningHandler.scope();
  /** The signal of the running attempt of a node or a handler, which also identifies it. */
  readonly attempt = (runningHandler.run() ?? this.#scope)?.signal;
  readonly signal: AbortSignal;
  readonly #lane = tracing.attempt()?.graph ?? this.#scope?.agent ?? "";
  readonly #returns =
    runningHandler.inPatientStep() ??
    (runningHandler.inTask() && runningHandler.statedPatience() !== "no-wait");
  readonly #waited = runningHandler.isRepeat() ? "returning" : "new";
  readonly #handlerPause = this.#scope?.pauseTimeout?.();
  readonly #timeouts = enclosingTimeouts();

  constructor(closing: AbortSignal) {
    this.signal = AbortSignal.any(this.attempt ? [this.attempt, closing] : [closing]);
    for (const timeout of this.#timeouts) timeout.pause();
  }

  /** @param hasCalled true if this attempt has had a place, so that a postponement may waste one */
  claim(hasCalled: boolean): Claim {
    const returns = this.#returns;
    const stays = hasCalled || !returns;
    const leftMs = this.#scope?.timeLeftMs ?? Infinity;
    const patienceMs = Math.min(PATIENCE_MS[stays ? "stays" : "postponed"], leftMs);
    return { lane: this.#lane, kind: stays ? "stays" : this.#waited, patienceMs, returns };
  }

  [Symbol.dispose](): void {
    this.#handlerPause?.[Symbol.dispose]();
    for (const timeout of this.#timeouts) timeout.resume();
  }
}
