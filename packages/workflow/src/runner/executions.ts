import { onAbort, type EffectGrace, type MeshError } from "@plexus/core";
import type { ExecutionContext } from "./execution-context.ts";
import { awaitsModel } from "./traced-step.ts";

/** Tracks the attempts that this process is executing for one run, by task, and winds them down for a handover. */
export class Executions {
  readonly #running = new Map<string, ExecutionContext>();
  readonly #timers: NodeJS.Timeout[] = [];
  readonly #changed: () => void;
  /** Set during a handover. An attempt that has finished an effect is aborted with this error before it starts another. */
  #handingOver: MeshError | undefined;
  /** True if an attempt was aborted in the middle of work that is not recorded. */
  cut = false;

  /** @param changed is called after an attempt has been aborted for a handover */
  constructor(changed: () => void) {
    this.#changed = changed;
  }

  get size(): number {
    return this.#running.size;
  }

  add(task: string, execution: ExecutionContext): void {
    this.#running.set(task, execution);
  }

  /** Removes a finished attempt. Returns false if its result is no longer needed. */
  end(task: string, execution: ExecutionContext): boolean {
    return this.#running.get(task) === execution && this.#running.delete(task);
  }

  /** Aborts an attempt that the run no longer needs. */
  cancel(task: string, reason: MeshError): void {
    this.#running.get(task)?.workEnd.announce("was canceled");
    this.abort(task, reason);
  }

  abort(task: string, reason: MeshError): void {
    const execution = this.#running.get(task);
    this.#running.delete(task);
    execution?.abort(reason);
  }

  /**
   * Sets the deadlines of a handover. After `graceMs`, an attempt continues only if `effects` is given and it is inside an effect or
   * waits for a model.
   * @param over is called at the final deadline
   */
  limit(
    reason: MeshError,
    graceMs: number,
    effects: EffectGrace | undefined,
    over: () => void,
  ): void {
    const at = (ms: number, act: () => void): number => this.#timers.push(setTimeout(act, ms));
    if (effects === undefined) {
      at(graceMs, over);
      return;
    }
    at(effects.beginMs, () => (this.#handingOver = reason));
    at(effects.endMs, over);
    at(graceMs, () => {
      if (this.size === 0) return over();
      for (const [task, execution] of this.#running) {
        if (execution.inEffect || awaitsModel(execution)) continue;
        this.cut = true;
        this.abort(task, reason);
      }
      this.#changed();
    });
  }

  /** Called before an attempt starts another effect. Aborts the attempt during a handover, so that the next owner runs the effect. */
  betweenEffects(task: string): void {
    if (this.#handingOver === undefined) return;
    this.abort(task, this.#handingOver);
    this.#changed();
  }

  /**
   * Aborts all attempts.
   * @param offering until this signal fires, an attempt may finish its running effects before it is aborted
   */
  stop(reason: MeshError, offering: AbortSignal | undefined): void {
    this.clearLimits();
    for (const execution of this.#running.values()) {
      const abort = (): void => execution.abort(reason);
      if (offering === undefined || !execution.inEffect) abort();
      else void execution.retire(reason).then(onAbort(offering, abort)).then(abort);
    }
    this.#running.clear();
  }

  clearLimits(): void {
    for (const timer of this.#timers.splice(0)) clearTimeout(timer);
  }
}
