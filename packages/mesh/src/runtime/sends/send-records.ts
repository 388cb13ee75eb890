import { RECORDS, readName, writeName, type EffectRecord, type Intent } from "@plexus/core";
import { SendGroup, type Search, type SendEntry } from "./send-group.ts";

/** A send without an id that the handler has requested. */
export interface Wanted extends Search<Entry> {
  /** A hash of the operation, the target and the enclosing effect. */
  readonly group: string;
  readonly content: Pick<Intent, "value" | "tenant" | "start">;
}

/** The record of one send. */
export interface Entry extends SendEntry {
  readonly name: string;
  readonly intent: Intent;
  /** True if this execution has just stored the intent, so that nobody has sent it. */
  isNew: boolean;
}

interface Group {
  /** The highest number among the names of its intents. */
  count: number;
  readonly sends: SendGroup<Entry>;
  /** Resolves when the intents that this execution is storing are stored. */
  storing: Promise<unknown>;
}

interface Store {
  write(name: string, value: unknown): Promise<unknown>;
  /** Resolves with the first value that any execution has recorded under the name. */
  keepFirst(name: string, value: unknown): Promise<unknown>;
}

/** Finds and stores the intents of a listener's sends without an id, for one execution. */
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
    this.#waived = new Set(names.slice(0, names.lastIndexOf(RECORDS.waived) + 1));
    for (const name of names.map(readName))
      if (name.kind === "intent")
        this.#numbers.getOrInsertComputed(name.group, () => []).push(name.number);
  }

  /** Resolves with the record of a send, or with undefined if the send must not be made. */
  async claim(wanted: Wanted): Promise<Entry | undefined> {
    const group = this.#group(wanted.group);
    const search = { ...wanted, onUnsent: (one: Entry) => this.#markUnsent(one) };
    group.sends.enter(wanted.place);
    for (;;) {
      const entry = group.sends.take(search) ?? (await this.#add(group, search));
      if (entry?.state === "unsent") {
        entry.state = "open";
        await this.#store.write(writeName({ kind: "retried", id: entry.intent.id }), true);
      }
      if (entry || !(await group.sends.unblock(search))) return entry;
    }
  }

  /** Frees the record of a send that has failed, so that an equal send reuses its id. */
  async release({ group, place }: Wanted, entry: Entry, isRefused: boolean): Promise<void> {
    // A refusal says nothing about an earlier try under the same id.
    if (isRefused && entry.isNew) await this.#markUnsent(entry);
    entry.isNew = false;
    this.#group(group).sends.release(entry, place);
  }

  /**
   * Gives a call that has gained an id the record of an equal send without one, if there is any.
   * @param own the call's group, which includes its id
   */
  async adopt(own: string, { group, content }: Wanted) {
    const candidates = this.#group(group);
    if (this.#adopted.has(own)) return this.#adopted.get(own);
    const entry = candidates.sends.take({ content });
    if (entry === undefined || entry.state === "unsent") return undefined;
    this.#adopted.set(own, entry);
    await this.#store.write(writeName({ kind: "adopted", id: entry.intent.id }), own);
    return entry;
  }

  /**
   * Stores a new intent, unless the group has a record that blocks it. A group stores one at a
   * time, so that an execution on another host cannot store an equal one under another number.
   */
  #add(group: Group, search: Wanted): Promise<Entry | undefined> {
    const { group: key, content, place } = search;
    const adding = group.storing.then(async () => {
      while (group.sends.mayGoOn(search)) {
        const equal = group.sends.take(search);
        if (equal) return equal;
        const name = writeName({ kind: "intent", group: key, number: ++group.count });
        const own: Intent = { ...content, id: this.#newId(), at: Date.now() };
        const intent = (await this.#store.keepFirst(name, own)) as Intent;
        const isNew = intent.id === own.id;
        const entry = { name, intent, isNew, blocks: true };
        if (isNew) return group.sends.hold({ ...entry, state: "open" }, place);
        group.sends.add({ ...entry, state: "sent" }); // the other execution may be about to send it
      }
      return undefined;
    });
    group.storing = adding.catch(() => undefined); // the caller gets the error
    return adding;
  }

  async #markUnsent(entry: Entry): Promise<void> {
    entry.state = "unsent";
    await this.#store.write(writeName({ kind: "unsent", id: entry.intent.id }), true);
  }

  #group(key: string): Group {
    return this.#groups.getOrInsertComputed(key, () => this.#load(key));
  }

  #load(key: string): Group {
    const earlier = this.#earlier;
    const group: Group = { count: 0, sends: new SendGroup(), storing: Promise.resolve() };
    for (const number of this.#numbers.get(key)?.toSorted((a, b) => a - b) ?? []) {
      const name = writeName({ kind: "intent", group: key, number });
      group.count = number;
      const intent = earlier.get(name)!.value() as Intent;
      const { id } = intent;
      const answer = (kind: "sent" | "encrypted") => earlier.get(writeName({ kind, intent: name }));
      const note = (kind: "unsent" | "retried" | "adopted") => earlier.get(writeName({ kind, id }));
      const unanswered = note("unsent") && !note("retried") ? "unsent" : "open";
      const state = answer("sent") || answer("encrypted") ? "sent" : unanswered;
      const blocks = state !== "unsent" && !this.#waived.has(name);
      const entry: Entry = { name, intent, isNew: false, blocks, state };
      const adopter = note("adopted")?.value() as string | undefined;
      if (adopter === undefined) group.sends.add(entry);
      else this.#adopted.set(adopter, entry);
    }
    return group;
  }
}
