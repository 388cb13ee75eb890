import type { EffectKey } from "@plexus/core";
import { Refusal } from "../base/errors.ts";
import type { Round } from "./round.ts";

/** A question, a task or a sleep, as the service names it. */
export interface Wait {
  readonly route: string;
  readonly key: EffectKey;
}

/** The waits that the service knows to be open in one round, while its other branches go on. */
export class OpenWaits {
  /** The responses that the service has not fetched yet. */
  readonly responses = new Set<Promise<unknown>>();
  readonly #ended: Wait[] = [];
  /** The ends that only a request without `idle` has got. An idle one may have crossed its response. */
  readonly #heard: Wait[] = [];
  #wake: (() => void) | undefined;

  add({ route, key }: Wait, response: Promise<unknown>): void {
    this.responses.add(response);
    const end = (): void => {
      this.#ended.push({ route, key });
      this.#wake?.();
    };
    void response.then(end, end);
  }

  delete(response: Promise<unknown>): void {
    this.responses.delete(response);
  }

  /** Resolves with the waits that have ended since. With none, an idle service's round ends. */
  async ended(round: Round, isIdle: boolean, finishedSteps: number): Promise<Wait[]> {
    if (isIdle) {
      const isOpen = this.responses.size > 0 && this.#heard.length + this.#ended.length === 0;
      if (isOpen) await round.keepFor(Promise.race(this.responses), finishedSteps);
      const ended = [...this.#heard.splice(0), ...this.#ended.splice(0)];
      if (ended.length > 0) return ended;
      const [refusal] = [...this.responses].map((one) => round.waitFor("an open step", one));
      throw refusal ?? new Refusal(400, "INVALID_INPUT", "No question, task or sleep is open.");
    }
    if (this.#ended.length === 0)
      await Promise.race([new Promise<void>((wake) => (this.#wake = wake)), round.over]);
    this.#heard.push(...this.#ended);
    return this.#ended.splice(0);
  }
}
