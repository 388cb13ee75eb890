import { setImmediate as turn } from "node:timers/promises";
import {
  decodeCopy,
  fingerprint,
  settledWithin,
  type Intent,
  type Work,
  type SendPlace,
} from "@plexus/core";
import { branchesMs } from "./refused-send.ts";

/** Two sends to one target are equal if these fields are. */
export interface Content extends Pick<Intent, "tenant" | "start"> {
  /** The fingerprint of the value, or the encoded value until `printOf` needs its fingerprint. */
  value: string | Uint8Array;
}

/** The record of a send without an id. */
export interface SendEntry {
  readonly intent: Content & Pick<Intent, "id">;
  /** `open` if it is not known whether the send has taken effect. */
  state: "open" | "sent" | "unsent";
  /** True if a send with other content could repeat this one. */
  blocks?: boolean;
}

/** A send without an id that looks for its record. */
export interface Search<E> {
  readonly content: Content;
  readonly place?: SendPlace | undefined;
  /** For a send that has no value to compare: true if it would have led to this entry. */
  readonly explains?: ((entry: E) => boolean) | undefined;
  /** Asks the target whether a send under this id has taken effect, if it can tell. */
  readonly hasActed?: ((id: string) => Promise<boolean>) | undefined;
  /** Called for an entry whose send the target has not executed. */
  onUnsent?(entry: E): unknown;
  /** Called if the send has to wait for other branches. Returns how long it may wait, in ms. */
  onWait?(): number;
}

export function printOf(content: Content): string {
  if (typeof content.value !== "string") content.value = fingerprint(decodeCopy(content.value));
  return content.value;
}

export function placeOfSend({ effect, step }: Work): SendPlace | undefined {
  const node = step?.execution;
  if (effect === undefined && node === undefined) return undefined;
  return { name: `${step?.name.run} ${effect?.id}`, effect, node };
}

/**
 * Matches the sends of one operation, target and effect with their records. Each send takes the
 * oldest unused record with equal content. A send that finds none is new, but only once every
 * record is used: otherwise it may be an earlier send whose content has changed.
 */
export class SendGroup<E extends SendEntry> {
  /** The unused entries that block. */
  readonly blocking = new Set<E>();
  /** The entries that no send holds, by the fingerprint of their value, oldest first. */
  readonly #unused = new Map<string, E[]>();
  /** The entries that the latest try of each effect or node holds. */
  readonly #held = new Map<string, { place: SendPlace; entries: E[]; isPartial?: true }>();
  /** Resolves when a send next takes an entry. Absent while no send waits. */
  #taken: PromiseWithResolvers<void> | undefined;

  /** True if a send may find an entry. */
  get hasUnused(): boolean {
    return this.#unused.size > 0;
  }

  /** Adds an unused entry. @param at its place among equal ones */
  add(entry: E, at = Infinity): void {
    this.#equalTo(entry).splice(at, 0, entry);
    if (entry.blocks) this.blocking.add(entry);
  }

  /** Frees the entries of an earlier try for the sends of this one. False if some are forgotten. */
  enter(place: SendPlace | undefined): boolean {
    const held = place && this.#held.get(place.name);
    if (!held) return true;
    if (held.place.effect === place.effect && held.place.node === place.node) return true;
    if (held.isPartial) return false;
    this.#held.delete(place.name);
    for (const entry of held.entries.toReversed()) this.add(entry, 0);
    return true;
  }

  /** Frees the memory of the sends so far. */
  forgetHeld(): void {
    for (const held of this.#held.values())
      if (held.entries.splice(0).length > 0) held.isPartial = true;
  }

  hold(entry: E, place: SendPlace | undefined): E {
    if (place)
      this.#held
        .getOrInsertComputed(place.name, () => ({ place, entries: [] }))
        .entries.push(entry);
    return entry;
  }

  take(search: Search<E>): E | undefined {
    const entry = this.#find(search);
    if (entry === undefined) return undefined;
    remove(this.#equalTo(entry), entry);
    this.#taken?.resolve();
    this.#taken = undefined;
    this.blocking.delete(entry);
    return this.hold(entry, search.place);
  }

  /** Frees the entry of a send that has failed, so that an equal send reuses its id. */
  release(entry: E, place: SendPlace | undefined): void {
    this.drop(entry, place);
    entry.blocks = false;
    this.blocking.delete(entry);
    if (!this.#equalTo(entry).includes(entry)) this.add(entry, 0);
  }

  /** Keeps a later try from finding an entry. */
  drop(entry: E, place: SendPlace | undefined): void {
    remove((place && this.#held.get(place.name)?.entries) ?? [], entry);
  }

  /** True if the send is certainly new, or has an unused record. */
  mayGoOn(search: Search<E>): boolean {
    return this.blocking.size === 0 || this.#find(search) !== undefined;
  }

  /**
   * Lets the records that block a send be used or voided. Resolves false if none of them was, so
   * that the send must not be made. Nothing shows whether another branch is still on its way to a
   * record, because it may be awaiting any I/O. So the wait has a limit.
   */
  async unblock(search: Search<E>): Promise<boolean> {
    const isInDoubt = (entry: E) => entry.state === "open" && this.blocking.has(entry);
    for (const entry of search.hasActed ? [...this.blocking].filter(isInDoubt) : []) {
      const isSent = await search.hasActed!(entry.intent.id);
      if (!isInDoubt(entry)) continue;
      entry.state = isSent ? "sent" : "unsent";
      entry.blocks = isSent;
      if (isSent) continue;
      this.blocking.delete(entry);
      await search.onUnsent?.(entry);
    }
    await turn(); // the other sends of this turn take their records
    if (this.mayGoOn(search)) return true;
    const taken = (this.#taken ??= Promise.withResolvers());
    await settledWithin(taken.promise, search.onWait?.() ?? branchesMs());
    return this.#taken !== taken || this.mayGoOn(search);
  }

  #find({ content, explains }: Search<E>): E | undefined {
    if (!this.hasUnused) return undefined; // a first execution hashes nothing
    return this.#unused.get(printOf(content))?.find((entry) => {
      // The open events of 0.5.0 have intents without `tenant` and `start`, which equal any.
      const { tenant, start } = entry.intent;
      if (explains || tenant === undefined) return explains?.(entry) ?? true;
      return tenant === content.tenant && start === content.start;
    });
  }

  #equalTo({ intent }: E): E[] {
    return this.#unused.getOrInsertComputed(printOf(intent), () => []);
  }
}

function remove<T>(list: T[], item: T): void {
  const index = list.lastIndexOf(item);
  if (index >= 0) list.splice(index, 1);
}
