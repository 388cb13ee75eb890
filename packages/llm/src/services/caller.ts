import { currentWork, giveTurn, type ServiceTurn, type Work } from "@plexus/core";
import type { Fleet } from "../base/fleet.ts";
import { CHECK_MS, PATIENCE_MS, laneName, type Claim } from "./timetable.ts";

/** The lane of the running work, if that is stored work which can check for its turn. */
export function checkingLane(work: Work): string | undefined {
  return work.onWait.turn === "stays" ? undefined : laneOf(work);
}

/** The name of a service in turns. Empty unless it is shared in a mesh that is open. */
export function nameInTurns({ mesh, closed }: Fleet, id: string): string {
  return mesh === undefined || closed ? "" : `${mesh} ${id}`;
}

/** Lets the work that fails with this error notice when an operator ends a long wait early. */
export function checkDuringPause(error: unknown, turn: ServiceTurn, soonestMs: number): void {
  if (!turn.service || soonestMs <= CHECK_MS.most) return;
  const checkMs = Math.ceil(CHECK_MS.most * (1 - Math.random() / 4));
  giveTurn(error, { turn, checkMs, soonestMs, toldMs: soonestMs });
}

function laneOf({ step, handler, tenant }: Work): string {
  const agent = step?.name.graph ?? (handler?.ended ? undefined : handler?.agent);
  return laneName(agent ?? "", tenant);
}

/** The work that calls a service. Its timeouts stand still until this is disposed. */
export class Caller implements Disposable {
  readonly work = currentWork();
  readonly #scope = this.work.handler?.ended ? undefined : this.work.handler;
  /** The signal of the running attempt of a node, a turn or a handler, which also identifies it. */
  readonly attempt = (this.work.step?.execution ?? this.#scope)?.signal;
  readonly signal: AbortSignal;
  readonly #lane = laneOf(this.work);
  readonly #returns = this.work.onWait.turn === "returns";
  readonly #awaited = this.work.attempt?.last?.turn;
  /** True if the work was postponed before, and would be postponed again. */
  readonly isReturning = this.#returns && (this.work.repeat ?? this.#awaited) !== undefined;
  readonly #turn;
  readonly #handlerPause = this.#scope?.execution?.pauseTimeout();

  /** @param service the name by which turns know the service */
  constructor(service: string, closing: AbortSignal) {
    // A turn's signal also fires at its normal end, so only a call that may wait long heeds it.
    const stop = this.isReturning ? this.attempt : (this.work.step?.run ?? this.#scope)?.signal;
    this.signal = AbortSignal.any(stop ? [stop, closing] : [closing]);
    this.#turn = this.#awaited?.service === service ? this.#awaited : undefined;
    for (const timeout of this.work.timeouts) timeout.pause();
  }

  /** The time until the work's deadline. */
  get leftMs(): number {
    return this.#scope?.timeLeftMs ?? Infinity;
  }

  /** @param hasCalled true if this attempt has had a place, so that a postponement may waste one */
  claim(hasCalled: boolean): Claim {
    const [lane, returns] = [this.#lane, this.#returns];
    const stays = hasCalled || !returns || this.#turn?.isGranted;
    const patienceMs = Math.min(PATIENCE_MS[stays ? "stays" : "postponed"], this.leftMs);
    if (stays) return { lane, kind: "stays", patienceMs, returns };
    const kind = this.isReturning ? "returning" : "new";
    return { lane, kind, patienceMs, returns, turnMs: this.#turn?.atMs };
  }

  [Symbol.dispose](): void {
    this.#handlerPause?.[Symbol.dispose]();
    for (const timeout of this.work.timeouts) timeout.resume();
  }
}
