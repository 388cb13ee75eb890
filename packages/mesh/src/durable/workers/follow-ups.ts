import { AsyncLocalStorage } from "node:async_hooks";
import { setImmediate as turn } from "node:timers/promises";
import {
  MeshError,
  decodePayload,
  encodePayload,
  fingerprint,
  getOrInsert,
  tracing,
} from "@plexus/core";
import { FOLLOW_UP, type FollowUp } from "../../base/follow-up.ts";
import type { Scope } from "../../runtime/handler-context.ts";
import { newId } from "../../runtime/runtime.ts";
import type { EffectRecords } from "./effect-records.ts";
import { likeness, marksOf, outermostCall, type Marks } from "./follow-up-marks.ts";

/** The record that is stored before a follow-up is sent, so that every execution sends it under the same id. */
interface Intent extends Marks {
  readonly id: string;
  /** Milliseconds since the epoch. */
  readonly at: number;
}

/** A follow-up that the handler has requested in this execution. */
interface Call extends Marks {
  readonly followUp: FollowUp<unknown>;
  readonly copy: unknown;
  /** A hash of the target and the enclosing effect. A call matches only the intents of its group. */
  readonly group: string;
}

interface Entry {
  readonly name: string;
  readonly intent: Intent;
  /** Returns the result, if an earlier execution has recorded one. */
  readonly result?: (() => unknown) | undefined;
  /** The call of this execution that has matched the intent. */
  holder?: Call | undefined;
  /** True once a call of this execution has failed to send it. Only a retry with the same value may then reuse the id. */
  failed?: true;
}

const SENT = " sent";

/** Holds the idempotency key of the effect whose function is running. */
const effects = new AsyncLocalStorage<string | undefined>();

/**
 * Makes the follow-ups of a task take effect once. Each has two records among the task's effects: its intent, and then its result.
 *
 * Counting calls cannot identify a follow-up, because branches overtake each other and a catch block runs in only some executions. So a
 * call takes the intent with its own value, or else one from its own call site. A call that finds neither is a new follow-up.
 */
export class FollowUps {
  /** Set if the handler has received the result of another follow-up. The execution must fail with this error, and is repeated. */
  broken: MeshError | undefined;
  readonly #records: () => EffectRecords;
  readonly #scope: Scope;
  readonly #groups = new Map<string, { count: number; readonly entries: Entry[] }>();
  readonly #pending = new Set<Promise<unknown>>();
  #loading: Promise<void> | undefined;
  /** Resolves when all calls so far have begun to send, or need not send. */
  #begun: Promise<unknown> | undefined;

  constructor(scope: Scope, records: () => EffectRecords) {
    this.#scope = scope;
    this.#records = records;
  }

  /** Runs the handler, and then waits for the follow-ups that it has not awaited, so that they precede those of the key's next event. */
  async handle(handler: () => unknown): Promise<unknown> {
    this.#scope.once = (followUp) => this.#once(followUp);
    let value;
    try {
      value = await this.inside(undefined, handler);
    } finally {
      while (this.#pending.size > 0) await Promise.allSettled(this.#pending);
    }
    if (!this.#scope.canceled) this.#scope.once = undefined; // work that outlives the task is independent of it
    return value;
  }

  /** Runs an effect's function. Its follow-ups form groups of their own, because a replay may skip them. */
  inside<T>(key: string | undefined, run: () => T): Promise<Awaited<T>> {
    return effects.run(key, () => outermostCall(run));
  }

  async #once<T>(followUp: FollowUp<T>): Promise<T> {
    const { name, target, id, value } = followUp;
    const step = tracing.step(); // a graph that runs inside the handler skips its recorded steps too
    const group = fingerprint([name, target, id, effects.getStore(), step?.graph, step?.step]);
    const marks = { ...marksOf(value), ...(id !== undefined && { site: "" }) };
    // Copy the value, which the handler may change before it is sent. `send` reports a value that cannot be encoded.
    const copy = marks.value ? decodePayload(Uint8Array.from(encodePayload(value))) : value;
    const before = this.#begun;
    const { promise, resolve: begin } = Promise.withResolvers<void>();
    this.#begun = promise.then(() => before);
    const running = this.#run({ ...marks, followUp, copy, group }, before, begin);
    this.#pending.add(running);
    try {
      return (await running) as T;
    } finally {
      begin();
      this.#pending.delete(running);
    }
  }

  /** Sends after `before` and then calls `begin`, so that follow-ups leave in the order of their calls. */
  async #run(call: Call, before?: Promise<unknown>, begin?: () => void): Promise<unknown> {
    await (this.#loading ??= this.#load());
    const { followUp, copy } = call;
    const entry = await this.#claim(call, before);
    const { intent } = entry;
    if (likeness(call, intent) === 0) {
      const text = `${followUp.name} has another value than in an earlier execution, and only the first takes effect. Compute the value in context.effect, or give distinct follow-ups their own ids`;
      this.#scope.log.warn({}, text);
    }
    if (entry.result) {
      await turn(); // the replay of effects expects I/O wherever the first execution had it
      return entry.result();
    }
    const id = followUp.id ?? intent.id;
    const { entries } = this.#group(call.group);
    const isNew = !entries.includes(entry);
    let result: unknown;
    try {
      const found = isNew ? undefined : await followUp.find?.(id, intent.at);
      await before;
      const sending = found ? found.result : followUp.send(id, copy, call.value !== intent.value);
      begin?.();
      result = await sending;
    } catch (error) {
      if (isNew) entries.push(entry);
      if (entry.holder === call) Object.assign(entry, { holder: undefined, failed: true });
      throw error;
    }
    if (followUp.personal && result !== undefined) return result;
    return this.#records().keepFirst(entry.name + SENT, result);
  }

  /** Returns the earlier intent that a call repeats, or stores a new intent. */
  async #claim(call: Call, before: Promise<unknown> | undefined): Promise<Entry> {
    const group = this.#group(call.group);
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
      const name = `${FOLLOW_UP}${call.group} ${++group.count}`;
      const { value, timeless, site } = call;
      const own: Intent = { value, timeless, site, id: newId(), at: Date.now() };
      const intent = (await this.#records().keepFirst(name, own)) as Intent;
      if (intent.id === own.id) return { name, intent, holder: call };
      group.entries.push({ name, intent }); // an execution that is still running elsewhere was faster
    }
  }

  /** Sends a call that was mistaken for an earlier follow-up from the same site, as happens when a loop changes its order. */
  async #correct(call: Call, before: Promise<unknown> | undefined): Promise<void> {
    const group = this.#group(call.group);
    const { count } = group;
    const text = `${call.followUp.name} was mistaken for another follow-up, because their order has changed. The handler runs again.`;
    const options = { retryable: true, details: { retryAfterMs: 0 } };
    // The handler has moved on, so only another execution can give it the call's own result or error.
    const outcome = await this.#run(call, before).catch((error: unknown) => ({ error }));
    if (outcome !== undefined && group.count > count)
      throw (this.broken ??= new MeshError("CONFLICT", text, options));
  }

  #group(key: string) {
    return getOrInsert(this.#groups, key, () => ({ count: 0, entries: [] }));
  }

  async #load(): Promise<void> {
    const records = new Map((await this.#records().earlier()).map((one) => [one.name, one]));
    for (const [name, record] of records) {
      if (!name.startsWith(FOLLOW_UP) || name.endsWith(SENT)) continue;
      const [key, number] = name.slice(FOLLOW_UP.length).split(" ");
      const [group, sent] = [this.#group(key!), records.get(name + SENT)];
      group.count = Math.max(group.count, Number(number));
      const result = sent && (() => sent.value());
      group.entries.push({ name, intent: record.value() as Intent, result });
    }
  }
}

/** Returns the first of the entries that fit a call best. The value counts more than the site, and may displace a holder. */
function bestMatch(entries: readonly Entry[], call: Call): Entry | undefined {
  let [best, most]: [Entry | undefined, number] = [undefined, 0];
  for (const entry of entries) {
    const { intent, holder, failed } = entry;
    const alike = likeness(call, intent);
    if (holder ? alike <= likeness(holder, intent) : failed && alike === 0) continue;
    const score = 2 * alike + Number(call.site === intent.site);
    if (score > most) [best, most] = [entry, score];
  }
  return best;
}
