import type { Patience } from "../../failures/patience.ts";

/** Decides whether work that must wait fails, waits in place or is postponed. */
export interface OnWait {
  /** It is slow rather than fails if a queue is full, an answer is slow or the broker is away. */
  readonly outlastsDelays: boolean;
  /** Its commands wait for a host to start. */
  readonly outlastsHosts: boolean;
  /** No caller waits for it, so an error that names a time to wait ends its attempt at once. */
  readonly isUnattended: boolean;
  /** An outage postpones it, so that the work which it awaits may wait too. */
  readonly outlastsOutages: boolean;
  /**
   * At a shared service without room, it `stays` in its process, or it `returns` at its turn. Work
   * that `checks` stays too, but notices if an operator ends the service's pause.
   */
  readonly turn: "stays" | "checks" | "returns";
  /** Its policy states `wait: 0`. */
  readonly noWait: boolean;
}

const request: OnWait = {
  outlastsDelays: false,
  outlastsHosts: false,
  isUnattended: false,
  outlastsOutages: false,
  turn: "stays",
  noWait: false,
};
const stored: OnWait = { ...request, outlastsDelays: true, outlastsHosts: true, turn: "returns" };
const unattended: OnWait = { ...stored, isUnattended: true };

/** The answer for each kind of work. */
export const ON_WAIT = {
  /** A caller holds a request open, or the code belongs to no execution. */
  request,
  /** A node or a turn for which a caller waits. */
  awaitedStep: { ...request, outlastsDelays: true },
  /** Stored work whose submitter may be waiting for its result. */
  submitted: stored,
  submittedNoWait: { ...stored, turn: "stays", noWait: true },
  unattendedNoWait: { ...unattended, turn: "stays", noWait: true },
  /** A handler for which nobody waits, and whose policy states `attempts`. */
  counted: unattended,
  /** A node for which nobody waits, but whose policy or task does not wait out an outage. */
  limitedStep: { ...unattended, turn: "checks" },
  /** Work for which nobody waits, and whose policy sets no limit. */
  patient: { ...unattended, outlastsOutages: true },
} as const satisfies Record<string, OnWait>;

/** The answer for the handler of stored work, from the patience that its retry policy states. */
export function handlerOnWait({ kind }: Patience, isUnattended: boolean): OnWait {
  if (kind === "no-wait") return isUnattended ? ON_WAIT.unattendedNoWait : ON_WAIT.submittedNoWait;
  if (!isUnattended) return ON_WAIT.submitted;
  return kind === "patient" ? ON_WAIT.patient : ON_WAIT.counted;
}
