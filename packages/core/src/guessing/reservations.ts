import type { Active } from "./execution/active-effect.ts";
import type { Calls } from "./execution/calls.ts";
import { afterMicrotasks } from "../effects/microtasks.ts";
import { originOf } from "./origin.ts";
import { RESERVATION } from "../effects/record.ts";
import { isStrict } from "./execution/strictness.ts";

interface Store {
  write(name: string, value: unknown): Promise<unknown>;
}

/** Stores the ids of effects that have no result yet, so that they keep their idempotency keys in a replay. */
export class Reservations {
  readonly #calls: Calls;
  readonly #open: ReadonlySet<Active>;
  readonly #store: Store;

  constructor(calls: Calls, open: ReadonlySet<Active>, store: Store) {
    this.#calls = calls;
    this.#open = open;
    this.#store = store;
  }

  /** Call it before an effect starts. */
  prepare(active: Active): Promise<unknown> | undefined {
    const { call } = active;
    const calls = this.#calls;
    active.began = true;
    if (active.wasPostponed) {
      delete active.reserved; // store that its key is now in use, so that a replay also finds it from another place
      return this.#reserveOpen();
    }
    // Store a nested effect's id in advance, because a replay skips the nested effect once its parent's result is recorded.
    const reserves = calls.unsteady || call.parent !== undefined;
    const mayBePooled = active.timeless
      ? call.inPool || active.detached
      : (active.detached || this.#opensPool(active)) && !active.input;
    const mayBeSkipped = active.mayRetry && !active.input && isStrict();
    return mayBePooled || mayBeSkipped || (reserves && calls.parallel)
      ? this.#reserveOpen()
      : undefined;
  }

  /** The whole first batch waits for its reservations, so that its effects start in their order. */
  #opensPool({ batch, call }: Active): boolean {
    return batch?.opensPool === true && ((batch.size === 1 && !call.answer) || isStrict());
  }

  /**
   * Stores the ids of all started effects. Ids follow the call order, so if a replay may reorder calls, store them before their first use.
   */
  #reserveOpen(): Promise<unknown> {
    return Promise.all([...this.#open].flatMap((one) => (one.began ? [this.reserve(one)] : [])));
  }

  reserve(active: Active): Promise<unknown> {
    const write = () =>
      this.#store.write(RESERVATION + active.call.id!, originOf(active, this.#calls.parallel));
    const awaitsBatch = active.call.inPool && active.batch?.isOpen; // the record states whether the call was alone
    active.reserved ??= awaitsBatch ? new Promise<void>(afterMicrotasks).then(write) : write();
    return active.reserved;
  }
}
