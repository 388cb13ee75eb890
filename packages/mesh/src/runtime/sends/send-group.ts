import { setImmediate as turn } from "node:timers/promises";
import {
  currentStep,
  enclosingEffects,
  getOrInsert,
  settledWithin,
  tracing,
  type Intent,
} from "@plexus/core";

/** The record of a send without an id. */
export interface SendEntry {
  readonly intent: Pick<Intent, "id">;
  /** True if a send with other content could repeat this one. */
  blocks: boolean;
  /** True if it is not known whether the send has taken effect. */
  isInDoubt: boolean;
}

/** The try of an effect or a node in which a send is made. One execution may make several. */
export interface Place {
  /** The same for all tries of that effect or node. */
  readonly name: string;
  readonly effect: object | undefined;
  readonly node: object | undefined;
}

/** A send without an id that looks for its record. */
export interface Search<E> {
  readonly place: Place | undefined;
  readonly matches: (entry: E) => boolean;
  /** Asks the target whether a send under this id has taken effect, if it can tell. */
  readonly hasActed: ((id: string) => Promise<boolean>) | undefined;
  /** Called if the send has to wait for other branches. Returns how long it may wait, in ms. */
  onWait(): number;
}

export function currentPlace(): Place | undefined {
  const [effect, node] = [enclosingEffects.getStore(), currentStep.execution()];
  if (effect === undefined && node === undefined) return undefined;
  return { name: `${tracing.step()?.run} ${effect?.id}`, effect, node };
}

/**
 * Matches the sends of one operation, target and effect with their records. Each send takes the
 * oldest unused record with equal content. A send that finds none is new, but only once every
 * record is used: otherwise it may be an earlier send whose content has changed.
 */
export class SendGroup<E extends SendEntry> {
  /** The entries that no send holds, oldest first. */
  readonly unused: E[] = [];
  /** The entries that the latest try of each effect or node holds. */
  readonly #held = new Map<string, { place: Place; entries: E[]; isPartial?: true }>();
  /** Resolves when a send next takes an entry. Absent while no send waits. */
  #taken: PromiseWithResolvers<void> | undefined;

  /** Frees the entries of an earlier try for the sends of this one. False if some are forgotten. */
  enter(place: Place | undefined): boolean {
    const held = place && this.#held.get(place.name);
    if (!held) return true;
    if (held.place.effect === place.effect && held.place.node === place.node) return true;
    if (held.isPartial) return false;
    this.#held.delete(place.name);
    this.unused.unshift(...held.entries);
    return true;
  }

  /** Frees the memory of the sends so far. */
  forgetHeld(): void {
    for (const held of this.#held.values())
      if (held.entries.splice(0).length > 0) held.isPartial = true;
  }

  hold(entry: E, place: Place | undefined): E {
    if (place)
      getOrInsert(this.#held, place.name, () => ({ place, entries: [] })).entries.push(entry);
    return entry;
  }

  take({ matches, place }: Pick<Search<E>, "matches" | "place">): E | undefined {
    const index = this.unused.findIndex(matches);
    if (index < 0) return undefined;
    this.#taken?.resolve();
    this.#taken = undefined;
    return this.hold(this.unused.splice(index, 1)[0]!, place);
  }

  /** Frees the entry of a send that has failed or only read, so that an equal send reuses its id. */
  release(entry: E, place: Place | undefined): void {
    this.drop(entry, place);
    entry.blocks = false;
    if (!this.unused.includes(entry)) this.unused.unshift(entry);
  }

  /** Keeps a later try from finding an entry. */
  drop(entry: E, place: Place | undefined): void {
    const entries = (place && this.#held.get(place.name)?.entries) ?? [];
    const index = entries.lastIndexOf(entry);
    if (index >= 0) entries.splice(index, 1);
  }

  /** True if the send has an unused record, or is certainly new. */
  mayGoOn({ matches }: Search<E>): boolean {
    return this.unused.some(matches) || !this.unused.some((one) => one.blocks);
  }

  /**
   * Lets the records that block a send be used or voided. Resolves false if none of them was, so
   * that the send must not be made. Nothing shows whether another branch is still on its way to a
   * record, because it may be awaiting any I/O. So the wait has a limit.
   * @param onUnsent called for an entry whose send the target has not executed
   */
  async unblock(search: Search<E>, onUnsent: (entry: E) => unknown): Promise<boolean> {
    const { hasActed } = search;
    for (const entry of this.unused.filter((one) => one.blocks && one.isInDoubt)) {
      if (hasActed === undefined) break;
      const isSent = await hasActed(entry.intent.id);
      if (!entry.isInDoubt || !this.unused.includes(entry)) continue;
      entry.isInDoubt = false;
      entry.blocks = isSent;
      if (!isSent) await onUnsent(entry);
    }
    await turn(); // the other sends of this turn take their records
    if (this.mayGoOn(search)) return true;
    const taken = (this.#taken ??= Promise.withResolvers());
    await settledWithin(taken.promise, search.onWait());
    return this.#taken !== taken || this.mayGoOn(search);
  }
}
