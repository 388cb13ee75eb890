import type { Active, Batch } from "../execution/active-effect.ts";
import { indexesOf } from "../execution/branch.ts";
import { followsAnswer, placeOf, type Call } from "../execution/calls.ts";
import { afterMicrotasks } from "../../effects/microtasks.ts";
import type { EffectOrigin, Entry } from "../execution/records.ts";
import { isStrict } from "../execution/strictness.ts";

/** After this many items, a worker that began with plain I/O would have made a call too. */
const BRIEF_ITEMS = 4;

/** Whether the code of a pool's item has been resumed by plain I/O of its own. Several calls in one batch have waited for the same I/O. */
function isResumed({ size, last: { call } }: Batch): boolean {
  if (!call.library && followsAnswer(placeOf(call))) return false; // a bundled pool starts an item when another has asked
  return size === 1 && call.loose && call.inPool && (call.library ?? "awaits") === "awaits";
}

/** Returns the fields of a record that describe its call's batch. */
export function batchOrigin(batch: Batch | undefined): Pick<EffectOrigin, "batch" | "resumed"> {
  if (batch === undefined) return {};
  if (!batch.isOpen && isResumed(batch)) return { resumed: batch.isLater ? "later" : "first" };
  return batch.size > 1 && !batch.isLater ? { batch: batch.size } : {};
}

/**
 * The calls of one effect name with which the items of a pool begin. Their order is that of the items only if no item does plain I/O first,
 * or if one item runs at a time. A cache makes that I/O come and go, so the evidence of all executions counts together.
 */
export class ItemStarts {
  /** True once an item has done plain I/O before its call, in any execution. */
  hasIo: boolean;
  /** True once a pool has had two of these calls open at the same time. */
  #overlap = false;
  /** The number of calls that the first batch had when it was recorded. */
  readonly #openedWith: number;
  /** Whether a library had started that batch. */
  readonly #wasPool: boolean;
  /** The recorded pool has opened with one call, and has ended so early that another worker may still have been in its first plain I/O. */
  readonly wasBrief: boolean;
  readonly #wasResized: boolean;
  readonly #openedAfterIo: boolean;
  /** The first call has followed plain I/O when it was recorded, and a pool has now made it at once. */
  #hasLostIo = false;
  #items = 0;
  readonly #counts = new Map<string | undefined, number>();
  /** How many calls of the first batch have followed an answer. */
  #answered = 0;
  readonly #byItem: Map<number | undefined, Entry>;
  readonly #onIo: () => void;
  #opening: Batch | undefined;
  /** The latest batch that follows each effect. */
  readonly #batches = new Map<Call | undefined, Batch>();
  readonly #after = new Map<Call, Call | undefined>();

  /** @param isOwnName each item seems to have a name of its own, so no second call will come */
  constructor(recorded: readonly Entry[], isOwnName: boolean, onIo: () => void) {
    this.#onIo = onIo;
    this.#byItem = new Map(recorded.map((one) => [one.origin!.item, one]));
    this.hasIo = recorded.some(({ origin }) => origin!.resumed === "later");
    if (this.hasIo) onIo();
    const first = recorded.find(({ origin }) => !origin!.use)?.origin;
    this.#openedWith = first?.batch ?? 1;
    this.#wasPool = first?.opensPool === true;
    this.#wasResized = recorded.some(({ origin }) => origin!.resized);
    this.#openedAfterIo = first?.resumed !== undefined && !isOwnName;
    this.wasBrief =
      this.#wasPool && !isOwnName && this.#openedWith === 1 && recorded.length <= BRIEF_ITEMS;
  }

  /** Whether the items may have reached their calls in another order than they did before. */
  get areUnordered(): boolean {
    return ((this.hasIo || this.#hasLostIo) && this.#overlap) || (this.growth > 0 && isStrict());
  }

  /**
   * How many more items have begun at once than before. The cause may be a warm cache, but also an answer or a higher concurrency, which
   * earlier releases replay correctly.
   */
  get growth(): number {
    return this.#wasPool && this.#opening ? this.#opening.size - this.#openedWith : 0;
  }

  /** Whether two executions have begun with different numbers of items. An opening that is still smaller may yet grow. */
  isResized(active: Active): boolean {
    return this.#wasResized || (this.isOpening(active) ? this.growth > 0 : this.growth !== 0);
  }

  /** Whether the pool has grown by more than its answered items, and no item has done plain I/O first. */
  get hasMoreWorkers(): boolean {
    return this.growth > this.#answered && !this.#awaitsFirst;
  }

  /** Returns the number of a pool's next item, from 1. */
  count(pool: string | undefined): number {
    const number = (this.#counts.get(pool) ?? 0) + 1;
    this.#counts.set(pool, number);
    return number;
  }

  /** Whether a library has started the first call. */
  get isOfLibrary(): boolean {
    return this.#opening?.opensPool === true;
  }

  /** Whether an item has done plain I/O before its call, so that the calls may lack the order of the items. */
  get #awaitsFirst(): boolean {
    return this.hasIo || this.#hasLostIo || this.#openedAfterIo;
  }

  /** Whether the pool may have another worker that is still busy with plain I/O. */
  get mayLackWorker(): boolean {
    return this.hasIo || this.#hasLostIo || this.#opening!.size < this.#openedWith;
  }

  /** The record with the call's position in a queue, unless an item has done plain I/O first. */
  recordOfItem({ item }: Active): Entry | undefined {
    return this.#awaitsFirst || item === undefined ? undefined : this.#byItem.get(item);
  }

  isOpening({ batch }: Active): boolean {
    return batch !== undefined && batch === this.#opening;
  }

  /** @param latest the latest effect of the call's branch */
  arrive(active: Active, latest: Active | undefined): void {
    const { call } = active;
    // An item inherits the async context of the item that the pool has started just before it.
    const after =
      latest && latest.endedMs === undefined && this.#after.has(latest.call)
        ? this.#after.get(latest.call)
        : latest?.call;
    this.#after.set(call, after);
    const before = this.#batches.get(after);
    const rival =
      before && indexesOf(before.last.call.branch) === indexesOf(call.branch) && before.last;
    const overlaps = rival && rival.endedMs === undefined;
    // The handler's own code has made both calls at once, so a library around it, as for tracing, has not ordered them.
    const isOwnBatch = rival && rival.call.burst === call.burst && !call.isStartedByLibrary;
    this.#overlap ||=
      overlaps === true &&
      !isOwnBatch &&
      (call.inPool || (this.hasIo && call.branch === undefined));
    const batch = overlaps && before.isOpen ? before : this.#open(active, !!rival);
    batch.size++;
    if (call.answer && batch === this.#opening) this.#answered++;
    if (this.#opening!.opensPool && !after) active.item = this.#items++;
    if (active.opensPool && this.#openedAfterIo) this.#hasLostIo = true;
    batch.last = active;
    active.batch = batch;
    this.#batches.set(after, batch);
  }

  #open(last: Active, isLater: boolean): Batch {
    const batch = { size: 0, last, isLater, opensPool: last.opensPool, isOpen: true };
    this.#opening ??= batch;
    afterMicrotasks(() => {
      batch.isOpen = false;
      this.hasIo ||= isLater && isResumed(batch);
      if (this.hasIo) this.#onIo();
    });
    return batch;
  }
}
