import {
  CIRCUIT,
  Circuit,
  MeshError,
  conductOf,
  isMeshError,
  keepWaiting,
  onAbort,
  silence,
  withoutSecrets,
  currentWork,
} from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { SECRET_BUCKET } from "../base/secrets.ts";
import { sharedBudget } from "./budget.ts";
import type { ImportRules } from "./options.ts";
import { unserved } from "./refusal.ts";

/** A call to an imported agent that has passed the circuit breaker and the budget. */
interface AdmittedCall extends Disposable {
  readonly signal: AbortSignal;
  /** Records a failure, and returns the error for the caller. */
  failed(error: unknown, isIdempotent?: boolean): unknown;
}

const LONGEST_PAUSE = 8; // the longest breaker pause, as a multiple of the first
const MAX_TEXT = 2_000;

/** The silence timers of calls that have no configured timeout, keyed by each call's signal. */
const idleTimers = new WeakMap<AbortSignal, NodeJS.Timeout>();

/** How long the remote side may be silent: the import's timeout, or else a default. */
export function idleTimeoutMs({ timeout }: Pick<ImportRules, "timeout">): number {
  return timeout ?? 2 * silence.ms;
}

/** How long a call may take in all. */
export function longestMs({ timeout }: Pick<ImportRules, "timeout">): number {
  return timeout ?? 3_600_000;
}

/** Restarts the silence timer of the call with this signal, because the remote side has shown progress. */
export function resetIdleTimer(signal: AbortSignal): void {
  idleTimers.get(signal)?.refresh();
}

/** Sanitizes remote text for a log or an error: one line of bounded length, without secrets. */
export function tidy(text: string): string {
  return withoutSecrets(text.slice(0, MAX_TEXT)).replaceAll(/[\p{Cc}\p{Cf}]+/gu, " ");
}

/** An error and its cause in one line. */
export function reasonOf(error: unknown): string {
  if (!(error instanceof Error)) return tidy(String(error));
  const cause = error.cause instanceof Error ? error.cause.message : "";
  return tidy(error.message.includes(cause) ? error.message : `${error.message} (${cause})`);
}

/** Tells the caller, who may have no contract, that it can safely call `target` again. */
function asRepeatable({ code, message, retryable, cause }: MeshError, target: string): MeshError {
  return new MeshError(code, message, { retryable, cause, details: { repeatable: target } });
}

/** The breaker, the budget and the timeout of one import. */
export class Guard {
  readonly #name: string;
  readonly #timeoutMs: number;
  readonly #byDefault: boolean;
  readonly #circuit: Circuit;
  readonly #spend: ((signal: AbortSignal) => Promise<void>) | undefined;
  readonly #onOpen: () => void;

  constructor(mesh: Mesh, name: string, rules: ImportRules, onOpen: () => void) {
    const { failures, pause } = rules.breaker;
    this.#name = name;
    this.#timeoutMs = idleTimeoutMs(rules);
    this.#byDefault = rules.timeout === undefined;
    this.#onOpen = onOpen;
    this.#spend = rules.budget && sharedBudget(mesh.bucket(SECRET_BUCKET), name, rules.budget);
    this.#circuit = new Circuit(Math.random, {
      ...CIRCUIT,
      failures,
      memory: 2 * failures,
      firstMs: pause,
      maxMs: LONGEST_PAUSE * pause,
      successes: 1,
    });
  }

  /** Admits a call and starts its timeout. Rejects with `BREAKER_OPEN` or `BUDGET_EXCEEDED`. */
  async admit(capability: string, caller: AbortSignal): Promise<AdmittedCall> {
    const circuit = this.#circuit;
    const target = `${this.#name}.${capability}`;
    const began = performance.now();
    if (circuit.open && !circuit.tryNow(began)) {
      const retryAfterMs = Math.ceil(circuit.dueMs - began);
      const text = `${this.#name} has left too many calls unanswered. Try again in ${Math.ceil(retryAfterMs / 1_000)} s.`;
      throw new MeshError("BREAKER_OPEN", text, { details: { retryAfterMs, repeatable: target } });
    }
    await this.#spend?.(caller);
    const own = new AbortController();
    const unlink = onAbort(caller, () => own.abort(caller.reason));
    const timer = setTimeout(() => {
      own.abort(new MeshError("TIMEOUT", `${target} has not answered in ${this.#timeoutMs} ms.`));
    }, this.#timeoutMs);
    if (this.#byDefault) idleTimers.set(own.signal, timer);
    const stopWaiting = keepWaiting(currentWork());
    let fault: boolean | undefined = false;
    return {
      signal: own.signal,
      failed: (error, isIdempotent) => {
        if (own.signal.aborted) {
          // An abort counts as a failure only after a third of the timeout, so that an impatient caller cannot open the breaker for
          // everyone.
          fault = performance.now() - began >= this.#timeoutMs / 3 || undefined;
          return own.signal.reason;
        }
        const told = isMeshError(error)
          ? error
          : unserved(
              "AGENT_LOST",
              `${target} has not answered: ${reasonOf(error)}`,
              error,
              isIdempotent,
            );
        fault = told.code !== "AGENT_FAILED" && conductOf(told.code) === "fault";
        // With NO_AGENT, nothing was sent.
        const isRepeatable = told.code === "AGENT_LOST" ? isIdempotent : told.code === "NO_AGENT";
        return isRepeatable ? asRepeatable(told, target) : told;
      },
      [Symbol.dispose]: () => {
        clearTimeout(timer);
        idleTimers.delete(own.signal);
        stopWaiting();
        unlink();
        if (fault === undefined) return;
        if (circuit.note(fault, began, performance.now()) && circuit.open) this.#onOpen();
      },
    };
  }
}
