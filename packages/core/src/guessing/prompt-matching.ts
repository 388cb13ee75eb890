import type { MeshError } from "../base/errors.ts";
import { getOrInsert } from "../base/objects.ts";
import type { Active } from "./execution/active-effect.ts";
import { isAnswer, type Calls, type Place } from "./execution/calls.ts";
import type { DeliveryOrder } from "./execution/delivery-order.ts";
import type { Pools } from "./pools/pools.ts";
import { nameKey, take, type Entry, type Records } from "./execution/records.ts";

/** The parts of a replay that the matching of records uses. */
export interface Replay {
  readonly calls: Calls;
  readonly records: Records;
  readonly order: DeliveryOrder;
  readonly pools: Pools;
  /** The effects whose results the handler has not received yet. */
  readonly open: ReadonlySet<Active>;
  /** Throws if the execution has been stopped. */
  demandActive(): void;
  /** Throws if the replay has refused an earlier item. That frees a pool's slot early, so the place of this call means nothing. */
  demandOrder(active: Active): void;
  /** Leaves a call to the next execution if the handler has thrown, because a record's owner may be in the branch that has ended. */
  demandRunning(active: Active): void;
  /** Throws if the execution has been stopped, or the handler has thrown. */
  demandUnfinished(): void;
  /** Marks the execution as failed, and returns its first error. */
  stop(error: MeshError): MeshError;
}

/** The matching by place, which decides if a prompt has changed since it was recorded. */
interface Places {
  recognise(active: Active, place: Place): Entry | undefined;
  byPlace(
    active: Active,
    place: Place,
    fits: (entry: Entry) => boolean,
  ): Promise<Entry | undefined>;
  hasBareRecords(active: Active, place: Place): boolean;
  stop(name: string): never;
}

/** Finds the records of model calls and of their tools. A prompt names its item, but unlike an input it may change between executions. */
export class PromptMatching {
  readonly #replay: Replay;
  readonly #places: Places;
  /** For the names of parallel model calls: whether their prompts have turned out to be the same as in the earlier execution. */
  readonly #prompts = new Map<string, "same" | "changed">();
  /** The prompts that have found their own record, or have begun as new work. In a pool, they take no record of another prompt. */
  readonly #settled = new Set<string>();
  /** The prompts that have taken the record of another prompt. The later steps of their tool loops do the same. */
  readonly #reworded = new Set<string>();
  /** The names of the model calls that have followed an answered wait. */
  readonly #afterAnswer = new Set<string>();
  #hasSamePrompts = false;
  /** True once a prompt of a parallel branch has found its record at another place than its own. */
  #displaced = false;
  /** The records that a call with the same prompt has come for. */
  readonly #wanted = new Set<Entry>();
  /** For the prompt of a tool loop that has failed before: the effect that failed, and the prompts of the loops that came after it. */
  readonly #failed = new Map<string, { name: string; later: Set<string | undefined> }>();

  constructor(replay: Replay, places: Places) {
    this.#replay = replay;
    this.#places = places;
  }

  async find(active: Active, place: Place): Promise<Entry | undefined> {
    const found = this.#places.recognise(active, place);
    const placed = found?.taken ? undefined : found;
    this.#noteFailure(active, place);
    if (isAnswer(place.after)) this.#afterAnswer.add(active.name);
    const entry =
      (await this.#ofSamePrompt(active, place, placed)) ??
      (await this.#ofOtherPrompt(active, place, placed));
    if (entry === undefined || hasSamePrompt(entry, active)) this.#settled.add(promptOf(active)!);
    else this.#reworded.add(promptOf(active)!);
    return entry;
  }

  /** In sequential code, a use of a name has failed if it has no result although later uses have records. Those belong to other loops. */
  #noteFailure(active: Active, place: Place): void {
    const { records, calls } = this.#replay;
    const { name, use } = active;
    const prompt = promptOf(active)!;
    if (this.#failed.get(prompt)?.name === name) this.#failed.delete(prompt); // another loop has the same prompt
    const own = records.ofUse(name, place, use);
    if (calls.parallel || active.detached || own?.result) return;
    const named = records.named(name, place);
    const later = new Set<string | undefined>();
    for (const { origin, taken } of named) {
      const { use: other = 0, parallel } = origin!;
      if (other === use && taken) return;
      if (other > use && !taken && !parallel) later.add(promptOf(origin));
    }
    later.delete(promptOf(own?.origin));
    if (later.size > 0) this.#failed.set(prompt, { name, later });
  }

  #isOfLaterLoop({ origin }: Entry, active: Active): boolean {
    return this.#failed.get(promptOf(active)!)?.later.has(promptOf(origin)) === true;
  }

  /** Claims the record of the same prompt, or else the only one whose prompt differs just in dates and times. */
  async #ofSamePrompt(active: Active, place: Place, placed?: Entry): Promise<Entry | undefined> {
    const { records, order, pools, calls } = this.#replay;
    const { name, input, timeless } = active;
    const exact =
      placed && hasSamePrompt(placed, active) ? placed : records.ofInput(name, place, input)[0];
    if (exact?.taken && !this.#wanted.has(exact)) this.#places.stop(name); // a call with another prompt has used the record
    const alike = records.ofInput(name, place, `~${timeless}`);
    const own = exact ?? (alike.length === 1 ? alike[0] : undefined);
    if (own === undefined || own.taken) return undefined;
    this.#hasSamePrompts = true;
    this.#displaced ||= own !== placed && calls.parallel;
    if (exact) this.#wanted.add(own);
    else if (this.#isOfLaterLoop(own, active)) return undefined;
    if (calls.parallel || active.detached || own.origin!.parallel) {
      getOrInsert(this.#prompts, nameKey(name, place), () => "same" as const);
      // Another branch may have the same prompt, or be about another date, so that branch gets time to claim the record.
      const mayHaveMoved = pools.mayHaveMoved(active);
      if (own !== placed || (!exact && (mayHaveMoved || calls.moved)))
        await (exact && mayHaveMoved ? order.untilIdle() : order.untilTaken(own));
      this.#replay.demandActive();
    }
    return own.taken || (!exact && this.#wanted.has(own)) ? undefined : take(own);
  }

  /** A prompt that matches no record is either that of a new item, or has changed since it was recorded. */
  async #ofOtherPrompt(active: Active, place: Place, placed?: Entry): Promise<Entry | undefined> {
    const { records, order, pools, calls } = this.#replay;
    const key = nameKey(active.name, place);
    if (this.#places.hasBareRecords(active, place))
      return this.#places.byPlace(active, place, ({ origin }) => origin?.input === undefined);
    const isFree = (entry: Entry): boolean =>
      !entry.taken && !this.#wanted.has(entry) && !this.#isOfLaterLoop(entry, active);
    const other = placed ?? records.named(active.name, place).find(isFree);
    const isSettled = this.#settled.has(promptOf(active)!);
    if (other && (await this.#isOtherItem(active, other))) return undefined;
    if (other === undefined || (isSettled && !placed)) return undefined;
    const mayBePooled = active.detached || placed?.origin?.detached;
    if (placed && mayBePooled && !calls.parallel && this.#prompts.get(key) === "same") {
      // No calls have overlapped yet. In a pool, another worker's call arrives during the wait. Otherwise the prompt has changed.
      if (isSettled || records.named(active.name, place).some(({ origin }) => origin!.parallel))
        return undefined;
      await order.untilTaken(placed);
      this.#replay.demandActive();
      return !this.#replay.calls.parallel && isFree(placed) ? take(placed) : undefined;
    }
    const isNewItem = (): boolean => isSettled || this.#prompts.get(key) === "same";
    if (other.origin?.parallel) await order.untilIdle();
    const mayHaveMoved = pools.mayHaveMoved(active);
    if (mayHaveMoved && isNewItem()) return undefined;
    if ((mayHaveMoved || active.call.stray || calls.moved) && this.#prompts.get(key) !== "changed")
      await order.untilTaken(other);
    this.#replay.demandActive();
    if (placed && isFree(placed) && !mayHaveMoved && !pools.hasShifted(active, placed)) {
      if (calls.parallel) this.#prompts.set(key, "changed");
      return take(placed);
    }
    return isNewItem() ? undefined : this.#places.byPlace(active, place, isFree);
  }

  /** Where a call's place does not name its item, a prompt without a record is a new item once other prompts have found their own. */
  async #isOtherItem(active: Active, other: Entry): Promise<boolean> {
    const { order, pools, calls, records } = this.#replay;
    const { call } = active;
    const isSettled = this.#settled.has(promptOf(active)!);
    const isParallel = (): boolean => calls.parallel || records.hasParallel;
    const isNextStep = call.before !== undefined && other.origin?.after === call.before.id;
    if (isSettled && isParallel() && !isNextStep) return true;
    if (this.#reworded.has(promptOf(active)!)) return false;
    const isCounted = call.inBranch && call.branch === undefined && calls.unsteady;
    if (!call.inPool && !isCounted && !other.origin?.detached) return false;
    // An item that had taken the slot of an asking item now starts later, so its prompt cannot come in time.
    const mayStartLater = (): boolean =>
      call.inPool &&
      this.#afterAnswer.has(active.name) &&
      !!other.origin?.parallel &&
      !isAnswer(other.origin.after);
    const isNew = (): boolean =>
      this.#displaced ||
      mayStartLater() ||
      ((this.#hasSamePrompts || isSettled) && pools.hasIo && isParallel());
    if (!isNew()) await order.untilTaken(other);
    await order.untilIdle();
    this.#replay.demandActive();
    return isNew();
  }
}

/** The hash of a prompt, without the count of its uses. */
function promptOf({ input }: { readonly input?: string | undefined } = {}): string | undefined {
  return input?.split("#")[0];
}

function hasSamePrompt({ origin }: Entry, active: Active): boolean {
  return promptOf(origin) === promptOf(active);
}
