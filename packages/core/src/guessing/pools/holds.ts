import type { Active } from "../execution/active-effect.ts";
import { afterTicks, BRANCH_WAIT_MS } from "../execution/delivery-order.ts";
import { isStrict } from "../execution/strictness.ts";

type Awaits = (arrived: Active) => boolean;

/** The hold of a pool that has shown no plain I/O yet. It is short, because most such pools have none, and their items may have a timeout. */
const BRIEF_HOLD_MS = 50;
const MAX_BRIEF_HOLDS = 4;

/** The waits of one replay for a call of another worker. Each resolves with whether such a call has arrived in time. */
export class Holds {
  /** The name of each call that {@link until} has held back without another call arriving. */
  readonly inVain: string[] = [];
  readonly #watchers = new Set<(arrived: Active) => void>();
  #brief = 0;

  get isHolding(): boolean {
    return this.#watchers.size > 0;
  }

  arrive(active: Active): void {
    for (const watcher of this.#watchers) watcher(active);
  }

  until(name: string, ms: number, isAwaited: Awaits): Promise<boolean> {
    return this.#wait(ms, isAwaited, () => this.inVain.push(name));
  }

  briefly(isAwaited: Awaits): Promise<boolean> | undefined {
    const ms = isStrict() ? BRANCH_WAIT_MS : BRIEF_HOLD_MS;
    return this.#brief++ < MAX_BRIEF_HOLDS ? this.#wait(ms, isAwaited) : undefined;
  }

  #wait(ms: number, isAwaited: Awaits, onTimeout?: () => unknown): Promise<boolean> {
    return new Promise((resolve) => {
      const end = (hasArrived: boolean): void => {
        cancel();
        this.#watchers.delete(watcher);
        if (!hasArrived) onTimeout?.();
        resolve(hasArrived);
      };
      const cancel = afterTicks(ms, () => end(false));
      const watcher = (other: Active): void => void (isAwaited(other) && end(true));
      this.#watchers.add(watcher);
    });
  }
}
