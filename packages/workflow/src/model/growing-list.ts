import { REMOVE, appended, mergeMessages, type Channel, type Message } from "./channel.ts";

/** Lists with at least this many items grow in place. Shorter lists are cheaper to copy at each step. */
const LONG = 256;

/** The changes that updates make to a list, provided that they remove no item. */
interface Growth {
  readonly added: readonly unknown[];
  /** The new items by the index that they overwrite. */
  readonly replaced: ReadonlyMap<number, unknown>;
}

const NONE: ReadonlyMap<number, unknown> = new Map();
const lists = new WeakMap<object, GrowingList>();

/**
 * Bookkeeping for a list in a run's state that only the engine mutates, in place. The cost of a step then depends on the items it adds, not
 * on the list's length. The list stays a plain array, like the rest of the state. Readers get copies.
 */
class GrowingList {
  readonly #items: unknown[];
  /** The index of each message by id. Built on first use. */
  #places: Map<string, number> | undefined;
  /** A cached copy of the list for code outside the engine, dropped when the list changes. */
  #copy: unknown[] | undefined;
  /** An undo log of overwritten items, oldest first, from which lazy snapshots rebuild earlier versions of the list. */
  readonly #replaced: { readonly index: number; readonly item: unknown }[] = [];

  constructor(items: unknown[]) {
    this.#items = items;
  }

  get copy(): unknown[] {
    return (this.#copy ??= this.#items.slice());
  }

  /** A lazy snapshot of the list as it is now, with `growth` applied if given. */
  seen(growth?: Growth): LazyList {
    const { length } = this.#items;
    const since = this.#replaced.length;
    return new LazyList(() => {
      const before = this.#at(length, since);
      return growth === undefined ? before : grown(before, growth);
    });
  }

  /** Computes the changes that the updates would make. Returns undefined if they remove an item. */
  growthBy(channel: Channel, updates: readonly unknown[]): Growth | undefined {
    const items = updates.length === 1 ? (updates[0] as unknown[]) : updates.flat();
    return channel.merge === appended ? { added: items, replaced: NONE } : this.#placed(items);
  }

  apply({ added, replaced }: Growth): void {
    const items = this.#items;
    for (const [index, item] of replaced) {
      this.#replaced.push({ index, item: items[index] });
      items[index] = item;
    }
    for (const item of added) {
      this.#places?.set((item as Message).id, items.length);
      items.push(item);
    }
    this.#copy = undefined;
  }

  /** True if the undo log is longer than the list. Starting a new list is then cheaper than keeping the log. */
  get needsCompaction(): boolean {
    return this.#replaced.length > this.#items.length;
  }

  #at(length: number, since: number): unknown[] {
    if (length === this.#items.length && since === this.#replaced.length) return this.copy;
    const before = this.#items.slice(0, length);
    for (const { index, item } of this.#replaced.slice(since).toReversed()) {
      if (index < length) before[index] = item;
    }
    return before;
  }

  #placed(messages: readonly unknown[]): Growth | undefined {
    const places = (this.#places ??= placesOf(this.#items));
    const { length } = this.#items;
    const added: unknown[] = [];
    const replaced = new Map<number, unknown>();
    const fresh = new Map<string, number>();
    for (const message of messages as readonly Message[]) {
      const { id, role } = message;
      const place = places.get(id) ?? fresh.get(id);
      if (role === REMOVE) {
        if (place !== undefined) return undefined;
      } else if (place === undefined) {
        fresh.set(id, length + added.length);
        added.push(message);
      } else if (place < length) replaced.set(place, message);
      else added[place - length] = message;
    }
    return { added, replaced };
  }
}

/** A long list that is copied when it is read. */
export class LazyList {
  readonly #read: () => unknown[];
  #value: unknown[] | undefined;

  constructor(read: () => unknown[]) {
    this.#read = read;
  }

  get value(): unknown[] {
    return (this.#value ??= this.#read());
  }
}

function placesOf(items: readonly unknown[]): Map<string, number> {
  return new Map((items as readonly Message[]).map(({ id }, index) => [id, index]));
}

function grown(before: readonly unknown[], { added, replaced }: Growth): unknown[] {
  const after = before.concat(added);
  for (const [index, item] of replaced) after[index] = item;
  return after;
}

/** Whether the engine may let the channel's value grow in place. */
export function grows(channel: Channel | undefined, value: unknown): value is unknown[] {
  const isList = channel?.merge === appended || channel?.merge === mergeMessages;
  return isList && Array.isArray(value) && value.length >= LONG;
}

/** Merges updates into a state list for which {@link grows} is true. Returns the resulting list. */
export function mergeInPlace(
  channel: Channel,
  value: unknown[],
  updates: readonly unknown[],
): unknown[] {
  let items = value;
  let list = lists.get(items);
  if (list === undefined || list.needsCompaction) {
    items = items.slice(); // copy once: other code may still hold a reference to the original array
    list = new GrowingList(items);
    lists.set(items, list);
  }
  const growth = list.growthBy(channel, updates);
  if (growth === undefined) return channel.merge(items, updates) as unknown[];
  list.apply(growth);
  return items;
}

/** A snapshot of a state value that later steps do not change. A list that grows in place becomes a {@link LazyList}. */
export function seenValue(value: unknown): unknown {
  const list = lists.get(value as object);
  return list === undefined ? value : list.seen();
}

/** Like {@link seenValue}, but with an update applied to the snapshot. */
export function valueAfter(channel: Channel, value: unknown, update: unknown): unknown {
  const list = lists.get(value as object);
  const growth = list?.growthBy(channel, [update]);
  return growth === undefined ? channel.merge(value, [update]) : list?.seen(growth);
}

/** Like {@link seenValue}, but copies a long list immediately instead of lazily. */
export function copiedValue(value: unknown): unknown {
  return lists.get(value as object)?.copy ?? value;
}
