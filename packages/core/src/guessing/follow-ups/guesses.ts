import { setImmediate as nextTurn } from "node:timers/promises";
import { MeshError } from "../../base/errors.ts";
import { getOrInsert } from "../../base/objects.ts";
import {
  FOLLOW_UP,
  SENT,
  type FollowUpCall,
  type Intent,
  type Turn,
} from "../../effects/follow-up-records.ts";
import { likeness, marksOf, type Marks } from "./marks.ts";

interface StoredRecord {
  readonly name: string;
  value(): unknown;
}

/** The records of one task. */
interface Records {
  earlier(): StoredRecord[] | Promise<StoredRecord[]>;
  /** Resolves with the first value that any execution has recorded under the name. */
  keepFirst(name: string, value: unknown): Promise<unknown>;
}

interface Call extends Marks {
  readonly followUp: FollowUpCall;
}

interface Entry {
  readonly name: string;
  readonly intent: Intent & Marks;
  /** Returns the result, if an earlier execution has recorded one. */
  readonly result?: (() => unknown) | undefined;
  /** The call of this execution that has matched the intent. */
  holder?: Call | undefined;
  /** True once a call of this execution has failed to send it. Only a retry with the same value may then reuse the id. */
  failed?: true;
}

/**
 * Guesses which follow-up of an earlier execution a follow-up without an id repeats.
 *
 * Counting calls cannot identify a follow-up, because branches overtake each other and a catch block runs in only some executions. So a
 * call takes the intent with its own value, or else one from its own call site. A call that finds neither is a new follow-up.
 */
export class FollowUpGuesses {
  /** Set if the handler has received the result of another follow-up. The execution must fail with this error, and is repeated. */
  broken: MeshError | undefined;
  readonly #records: Records;
  readonly #newId: () => string;
  readonly #groups = new Map<string, { count: number; readonly entries: Entry[] }>();
  #loading: Promise<void> | undefined;

  constructor(records: Records, newId: () => string) {
    this.#records = records;
    this.#newId = newId;
  }

  /** Sends a follow-up unless it seems to be a repeat. Call this before any `await`, because it reads the stack. */
  once(followUp: FollowUpCall, turn: Turn): Promise<unknown> {
    return this.#run({ ...marksOf(followUp), followUp }, turn);
  }

  async #run(call: Call, turn: Turn): Promise<unknown> {
    await (this.#loading ??= this.#load());
    const { followUp } = call;
    const entry = await this.#claim(call, turn.before);
    if (entry.result) {
      await nextTurn(); // the replay of effects expects I/O wherever the first execution had it
      followUp.replayed(entry.intent);
      return entry.result();
    }
    const { entries } = this.#group(call.followUp.group);
    const isNew = !entries.includes(entry);
    let result: unknown;
    try {
      result = await followUp.send(entry.intent, isNew, turn);
    } catch (error) {
      if (isNew) entries.push(entry);
      if (entry.holder === call) Object.assign(entry, { holder: undefined, failed: true });
      throw error;
    }
    return followUp.keep(entry.name, result);
  }

  /** Returns the earlier intent that a call repeats, or stores a new intent. */
  async #claim(call: Call, before: Turn["before"]): Promise<Entry> {
    const group = this.#group(call.followUp.group);
    for (;;) {
      const match = bestMatch(group.entries, call);
      if (match !== undefined) {
        const displaced = match.holder;
        match.holder = call;
        if (displaced === undefined) return match;
        await this.#correct(displaced, before);
        if (match.result) return match;
        continue; // the target may hold either value under this id, so send both again rather than lose one
      }
      const { followUp, ...marks } = call;
      const name = `${FOLLOW_UP}${followUp.group} ${++group.count}`;
      const own = { ...marks, id: this.#newId(), at: Date.now() };
      const intent = (await this.#records.keepFirst(name, own)) as Entry["intent"];
      if (intent.id === own.id) return { name, intent, holder: call };
      group.entries.push({ name, intent }); // an execution that is still running elsewhere was faster
    }
  }

  /** Sends a call that was mistaken for an earlier follow-up from the same site, as happens when a loop changes its order. */
  async #correct(call: Call, before: Turn["before"]): Promise<void> {
    const group = this.#group(call.followUp.group);
    const { count } = group;
    const text = `${call.followUp.name} was mistaken for another follow-up, because their order has changed. The handler runs again.`;
    const options = { retryable: true, details: { retryAfterMs: 0 } };
    // The handler has moved on, so only another execution can give it the call's own result or error.
    const outcome = await this.#run(call, { before }).catch((error: unknown) => ({ error }));
    if (outcome !== undefined && group.count > count)
      throw (this.broken ??= new MeshError("CONFLICT", text, options));
  }

  #group(key: string) {
    return getOrInsert(this.#groups, key, () => ({ count: 0, entries: [] }));
  }

  async #load(): Promise<void> {
    const records = new Map((await this.#records.earlier()).map((one) => [one.name, one]));
    for (const [name, record] of records) {
      if (!name.startsWith(FOLLOW_UP) || name.endsWith(SENT)) continue;
      const [key = "", number] = name.slice(FOLLOW_UP.length).split(" ");
      const [group, sent] = [this.#group(key), records.get(name + SENT)];
      group.count = Math.max(group.count, Number(number));
      const result = sent && (() => sent.value());
      group.entries.push({ name, intent: record.value() as Entry["intent"], result });
    }
  }
}

/** Returns the first of the entries that fit a call best. The value counts more than the site, and may displace a holder. */
function bestMatch(entries: readonly Entry[], call: Call): Entry | undefined {
  let [best, most]: [Entry | undefined, number] = [undefined, 0];
  for (const entry of entries) {
    const { intent, holder, failed } = entry;
    if (intent.tenant !== undefined && intent.tenant !== call.tenant) continue;
    const alike = likeness(call, intent);
    if (holder ? alike <= likeness(holder, intent) : failed && alike === 0) continue;
    const score = 2 * alike + Number(call.site === intent.site);
    if (score > most) [best, most] = [entry, score];
  }
  return best;
}
