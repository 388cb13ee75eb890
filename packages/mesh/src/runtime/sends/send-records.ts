import { setImmediate as turn } from "node:timers/promises";
import {
  FOLLOW_UP,
  SENT,
  getOrInsert,
  settledWithin,
  type EffectRecord,
  type Intent,
} from "@plexus/core";

/** The name by which `plexus dlq retry --run` lets a send with new content go on. */
export const CHANGED_SENDS = "changed-sends";
/** The record of an execution that has refused a send. That retry renames it to `WAIVED`. */
export const CHANGED = `${FOLLOW_UP}changed`;
/** The intents that precede this record still match equal sends, but stop no others. */
export const WAIVED = `${FOLLOW_UP}waived`;
/** Followed by an intent's id. The target has refused the send, or has only answered a read. */
const UNSENT = `${FOLLOW_UP}unsent `;
/** Followed by an intent's id. It voids `UNSENT`, because the send was tried again. */
const RETRIED = `${FOLLOW_UP}retried `;
/** Followed by an intent's id. The value is the group of the call with an id that has taken it. */
const ADOPTED = `${FOLLOW_UP}adopted `;
/** The name of an intent, with its group and its number. */
const INTENT = new RegExp(`^${FOLLOW_UP}(\\S+) (\\d+)$`);

/** Two sends to one target are equal if these fields are. */
export type Content = Pick<Intent, "value" | "tenant" | "start">;

/** A send without an id that the handler has requested. */
export interface Wanted {
  /** A hash of the operation, the target and the enclosing effect. */
  readonly group: string;
  readonly content: Content;
  /** Asks the target whether a send under this id has taken effect, if it can tell. */
  readonly hasActed: ((id: string) => Promise<boolean>) | undefined;
  /** Called if the send has to wait for other branches. Returns how long it may wait, in ms. */
  onWait(): number;
}

/** The record of one send. */
export interface Entry {
  readonly name: string;
  readonly intent: Intent;
  /** True if this execution has just stored the intent, so that nobody has sent it. */
  isNew: boolean;
  /** True if a send with other content could repeat this one. */
  blocks: boolean;
  /** True if the target can be asked whether the send has taken effect. */
  isInDoubt: boolean;
}

interface Group {
  /** The highest number among the names of its intents. */
  count: number;
  /** The entries that no call of this execution holds, oldest first. */
  readonly unused: Entry[];
  /** Resolves when the intents that this execution is storing are stored. */
  storing: Promise<unknown>;
  /** Resolves when a call next takes an entry. */
  taken: PromiseWithResolvers<void>;
}

interface Store {
  write(name: string, value: unknown): Promise<unknown>;
  /** Resolves with the first value that any execution has recorded under the name. */
  keepFirst(name: string, value: unknown): Promise<unknown>;
}

/**
 * Finds the records of sends without an id, for one execution. Each call takes the oldest unused
 * record of its group with equal content. A call that finds none is new, but only once every
 * record of its group is used: otherwise it may be an earlier send whose content has changed.
 */
export class SendRecords {
  readonly #store: Store;
  readonly #newId: () => string;
  readonly #earlier: ReadonlyMap<string, Pick<EffectRecord, "value">>;
  readonly #waived: ReadonlySet<string>;
  /** The numbers of the earlier intents, by group. */
  readonly #numbers = new Map<string, number[]>();
  readonly #groups = new Map<string, Group>();
  /** The entries that calls with an id have taken, by the groups of those calls. */
  readonly #adopted = new Map<string, Entry>();
  /** The ids of the intents that are recorded as unsent. */
  readonly #unsent = new Set<string>();

  /** @param earlier the records of earlier executions by name, in written order */
  constructor(
    store: Store,
    earlier: ReadonlyMap<string, Pick<EffectRecord, "value">>,
    newId: () => string,
  ) {
    this.#store = store;
    this.#newId = newId;
    this.#earlier = earlier;
    const names = [...earlier.keys()];
    this.#waived = new Set(names.slice(0, names.lastIndexOf(WAIVED) + 1));
    for (const name of names) {
      const [, group, number] = INTENT.exec(name) ?? [];
      if (group !== undefined) getOrInsert(this.#numbers, group, () => []).push(Number(number));
    }
  }

  /** Resolves with the record of a send, or with undefined if the send must not be made. */
  async claim(wanted: Wanted): Promise<Entry | undefined> {
    const group = this.#group(wanted.group);
    for (;;) {
      const entry = take(group, wanted.content) ?? (await this.#add(group, wanted));
      if (entry) {
        if (this.#unsent.delete(entry.intent.id))
          await this.#store.write(RETRIED + entry.intent.id, true);
        return entry;
      }
      await this.#resolveDoubts(group, wanted);
      await turn(); // the other calls of this turn take their records
      if (mayGoOn(group, wanted.content)) continue;
      const { taken } = group;
      await settledWithin(taken.promise, wanted.onWait());
      if (group.taken === taken && !mayGoOn(group, wanted.content)) return undefined;
    }
  }

  /** Frees the record of a send that has failed, so that an equal send reuses its id. */
  async release(group: string, entry: Entry, isRefused: boolean): Promise<void> {
    // A refusal says nothing about an earlier try under the same id.
    if (isRefused && entry.isNew) await this.#markUnsent(entry);
    this.#group(group).unused.unshift({ ...entry, isNew: false, blocks: false });
  }

  /**
   * Gives a call that has gained an id the record of an equal send without one, if there is any.
   * @param own the call's group, which includes its id
   */
  async adopt(own: string, { group, content }: Pick<Wanted, "group" | "content">) {
    const candidates = this.#group(group);
    if (this.#adopted.has(own)) return this.#adopted.get(own);
    const entry = take(candidates, content);
    if (entry === undefined || this.#unsent.has(entry.intent.id)) return undefined;
    this.#adopted.set(own, entry);
    await this.#store.write(ADOPTED + entry.intent.id, own);
    return entry;
  }

  /**
   * Stores a new intent, unless the group has a record that blocks it. A group stores one at a
   * time, so that an execution on another host cannot store an equal one under another number.
   */
  #add(group: Group, { group: key, content }: Wanted): Promise<Entry | undefined> {
    const adding = group.storing.then(async () => {
      while (mayGoOn(group, content)) {
        const equal = take(group, content);
        if (equal) return equal;
        const name = `${FOLLOW_UP}${key} ${++group.count}`;
        const own: Intent = { ...content, id: this.#newId(), at: Date.now() };
        const intent = (await this.#store.keepFirst(name, own)) as Intent;
        const isNew = intent.id === own.id;
        const entry = { name, intent, isNew, blocks: true, isInDoubt: false };
        if (isNew) return entry;
        group.unused.push(entry); // the other execution may be about to send it
      }
      return undefined;
    });
    group.storing = adding.catch(() => undefined); // the caller gets the error
    return adding;
  }

  /** Asks the target about the unused records without a result, which reads and refusals leave. */
  async #resolveDoubts({ unused }: Group, { hasActed }: Wanted): Promise<void> {
    if (hasActed === undefined) return;
    for (const entry of unused.filter((one) => one.blocks && one.isInDoubt)) {
      const isSent = await hasActed(entry.intent.id);
      if (!entry.isInDoubt || !unused.includes(entry)) continue;
      entry.isInDoubt = false;
      entry.blocks = isSent;
      if (!isSent) await this.#markUnsent(entry);
    }
  }

  async #markUnsent({ intent }: Entry): Promise<void> {
    this.#unsent.add(intent.id);
    await this.#store.write(UNSENT + intent.id, true);
  }

  #group(key: string): Group {
    return getOrInsert(this.#groups, key, () => this.#load(key));
  }

  #load(key: string): Group {
    const earlier = this.#earlier;
    const taken = Promise.withResolvers<void>();
    const group: Group = { count: 0, unused: [], storing: Promise.resolve(), taken };
    for (const number of this.#numbers.get(key)?.toSorted((a, b) => a - b) ?? []) {
      const name = `${FOLLOW_UP}${key} ${number}`;
      group.count = number;
      const intent = earlier.get(name)!.value() as Intent;
      const isInDoubt = !earlier.has(name + SENT);
      const isUnsent =
        isInDoubt && earlier.has(UNSENT + intent.id) && !earlier.has(RETRIED + intent.id);
      if (isUnsent) this.#unsent.add(intent.id);
      const blocks = !isUnsent && !this.#waived.has(name);
      const entry = { name, intent, isNew: false, blocks, isInDoubt };
      const adopter = earlier.get(ADOPTED + intent.id)?.value() as string | undefined;
      if (adopter === undefined) group.unused.push(entry);
      else this.#adopted.set(adopter, entry);
    }
    return group;
  }
}

/** An intent of 0.5.0 has neither `tenant` nor `start`, and so equals a submission with any. */
function isEqual({ value, tenant, start }: Intent, content: Content): boolean {
  if (value !== content.value) return false;
  return tenant === undefined || (tenant === content.tenant && start === content.start);
}

/** True if the content has an unused record, or is certainly that of a new send. */
function mayGoOn({ unused }: Group, content: Content): boolean {
  return unused.some((one) => isEqual(one.intent, content)) || !unused.some((one) => one.blocks);
}

function take(group: Group, content: Content): Entry | undefined {
  const index = group.unused.findIndex((one) => isEqual(one.intent, content));
  if (index < 0) return undefined;
  group.taken.resolve();
  group.taken = Promise.withResolvers();
  return group.unused.splice(index, 1)[0];
}
