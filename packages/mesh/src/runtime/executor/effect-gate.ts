import { allowUnhandled, canceledError, type MeshError } from "@plexus/core";

const FAILED = "The attempt has failed, so it starts no more effects.";

/** Lets an execution stop between effects. Once the gate is closed, no new effect starts, and running effects finish and are recorded. */
export class EffectGate {
  /** The number of effects that have started and are not recorded yet. */
  underway = 0;
  /** The number of effects that the handler has requested and that have not started. */
  held = 0;
  #closed: PromiseWithResolvers<never> | undefined;
  #changed: (() => void) | undefined;
  readonly #check: (() => Promise<void> | undefined) | undefined;

  /** @param check precedes each effect, and may close the gate. It returns undefined if there is nothing to wait for. */
  constructor(check?: () => Promise<void> | undefined) {
    this.#check = check;
  }

  /** Runs an effect unless the gate is closed. A nested effect is part of its outer effect, and always runs. */
  async pass<T>(effect: () => Promise<T>, isNested = false): Promise<T> {
    if (this.underway === 0 || !isNested) {
      this.held++;
      try {
        const checking = this.#closed ? undefined : this.#check?.();
        if (checking) await checking;
        if (this.#closed) {
          this.#changed?.();
          await this.#closed.promise.catch((reason: MeshError) => {
            allowUnhandled(reason);
            throw reason;
          });
        }
      } finally {
        this.held--;
      }
    }
    this.underway++;
    try {
      return await effect();
    } finally {
      this.underway--;
      this.#changed?.();
    }
  }

  /** @param changed is called whenever an effect ends or is held back */
  close(changed?: () => void): void {
    if (this.#closed === undefined) {
      this.#closed = Promise.withResolvers();
      this.#closed.promise.catch(() => undefined);
    }
    this.#changed = changed;
  }

  /** Stops the branches that outlive a failed attempt, such as a pool's workers, because the retry runs their effects too. */
  yieldToRetry(): void {
    this.refuse(canceledError(FAILED));
  }

  /** Rejects all waiting and future effects, because the execution has released its work. */
  refuse(reason: MeshError): void {
    this.close();
    this.#closed!.reject(reason);
  }
}
