import { setImmediate as turn } from "node:timers/promises";
import {
  FOLLOW_UP,
  FollowUpGuesses,
  SENT,
  decodePayload,
  encodePayload,
  fingerprint,
  getOrInsert,
  tracing,
  type FollowUpCall,
  type Intent,
  type MeshError,
  type Turn,
} from "@plexus/core";
import type { EmittingScope } from "../../messaging/calls/emitting-scope.ts";
import { newId } from "../../runtime/runtime.ts";
import { EntityReads } from "../../runtime/sends/entity-reads.ts";
import type { FollowUp } from "../../runtime/sends/follow-up.ts";
import type { TaskOwnership } from "../ownership/task-ownership.ts";
import type { EffectRecords } from "./effect-records.ts";

type Stalls = Pick<TaskOwnership, "checkStall" | "stalls">;

/** For a replay, which owns no task. */
const NEVER_STALLS: Stalls = { checkStall: () => undefined, stalls: 0 };

/**
 * Makes the follow-ups of a task take effect once, in the order of their calls. Each has two records among the task's effects: its
 * intent, and then its result. A follow-up with an id finds them by its target and that id. Without one, a listener's is guessed.
 */
export class FollowUps {
  readonly #scope: EmittingScope;
  readonly #records: () => EffectRecords;
  readonly #pending = new Set<Promise<unknown>>();
  /** How often this execution has used each id. */
  readonly #uses = new Map<string, number>();
  readonly #intents = new Map<string, Promise<Intent>>();
  /** The records of earlier executions, and the results of this one, by name. */
  #known: Promise<Map<string, { value(): unknown }>> | undefined;
  #reads: Promise<EntityReads> | undefined;
  #guesses: FollowUpGuesses | undefined;
  /** Resolves when all calls so far have begun to send, or need not send. */
  #begun: Promise<unknown> | undefined;
  readonly #ownership: Stalls;
  /** For each stall: the results that other executions have recorded, by the id of their intent. */
  readonly #rivals = new Map<number, Promise<Map<string, () => unknown>>>();

  constructor(
    scope: EmittingScope,
    records: () => EffectRecords,
    ownership: Stalls = NEVER_STALLS,
  ) {
    this.#ownership = ownership;
    this.#scope = scope;
    this.#records = records;
  }

  /** Set if the handler has received the result of another follow-up. The execution must fail with this error, and is repeated. */
  get broken(): MeshError | undefined {
    return this.#guesses?.broken;
  }

  /** True until all follow-ups so far have ended. */
  get busy(): boolean {
    return this.#pending.size > 0;
  }

  /** Waits for the follow-ups that the handler has not awaited, so that they precede those of the key's next event. */
  async settled(): Promise<void> {
    while (this.busy) await Promise.allSettled(this.#pending);
  }

  async once<T>(followUp: FollowUp<T>): Promise<T> {
    const before = this.#begun;
    const { promise, resolve: begin } = Promise.withResolvers<void>();
    this.#begun = promise.then(() => before);
    const running = this.#start(followUp, { before, begin });
    this.#pending.add(running);
    try {
      return (await running) as T;
    } finally {
      begin();
      this.#pending.delete(running);
    }
  }

  async #start(followUp: FollowUp<unknown>, place: Turn): Promise<unknown> {
    const call = this.#callOf(followUp);
    if (followUp.id !== undefined) return this.#byId(call, followUp, place);
    if (followUp.wasRead === undefined) this.#scope.sendsWithoutId(followUp.name, followUp.cure);
    if (this.#scope.once === undefined || followUp.needsId)
      return call.send({ id: newId(), at: Date.now(), value: call.print }, true, place);
    return (this.#guesses ??= new FollowUpGuesses(this.#records(), newId)).once(call, place);
  }

  async #byId(call: FollowUpCall, followUp: FollowUp<unknown>, place: Turn): Promise<unknown> {
    // A target that remembers ids is asked at each use, because it may refuse another input, or restart a canceled task.
    const use = followUp.find ? 1 : (this.#uses.get(call.group) ?? 0) + 1;
    this.#uses.set(call.group, use);
    const name = `${FOLLOW_UP}${call.group} ${use}`;
    const known = await (this.#known ??= this.#load());
    const sent = known.get(name + SENT);
    const own: Intent = { id: newId(), at: Date.now(), value: call.print };
    if (sent) {
      await turn(); // the replay of effects expects I/O wherever the first execution had it
      call.replayed(own);
      return sent.value();
    }
    // A host of 0.5.0 matches the intent by its empty site.
    const store = async () =>
      (await this.#records().keepFirst(name, { ...own, site: "" })) as Intent;
    const intent = await getOrInsert(this.#intents, name, store);
    const result = await call.keep(name, await call.send(intent, intent.id === own.id, place));
    known.set(name + SENT, { value: () => result });
    return result;
  }

  #callOf(followUp: FollowUp<unknown>): FollowUpCall {
    const { name, target, id, value, terms } = followUp;
    const step = tracing.step(); // a graph that runs inside the handler skips its recorded steps too
    const print = fingerprint(value);
    // Copy the value, which the handler may change before it is sent. `send` reports a value that cannot be encoded.
    const copy = print ? decodePayload(Uint8Array.from(encodePayload(value))) : value;
    return {
      name,
      group: fingerprint([name, target, id, this.#scope.effectKey, step?.graph, step?.step]),
      value,
      print,
      terms,
      send: async (intent, isNew, { before, begin }) => {
        let found = isNew ? undefined : await followUp.find?.(id ?? intent.id, intent.at);
        await before;
        const checking = this.#ownership.checkStall();
        if (checking) await checking;
        if (this.#ownership.stalls > 0) found ??= await this.#sentDuringStall(intent);
        const send = () => {
          const sending = found
            ? found.result
            : followUp.send(id ?? intent.id, copy, print !== intent.value);
          begin?.();
          return sending;
        };
        if (followUp.entity === undefined || followUp.personal) return send();
        const key = fingerprint([followUp.entity, target]);
        const command = { key, intent: intent.id, input: print, hasId: id !== undefined };
        return (await (this.#reads ??= this.#loadReads())).answer(command, followUp, send);
      },
      keep: async (record, result) => {
        if (followUp.wasRead?.()) return result;
        if (id === undefined) this.#scope.sendsWithoutId(name, followUp.cure);
        if (followUp.personal && result !== undefined) return result;
        return this.#records().keepFirst(record + SENT, result);
      },
      replayed: (intent) => followUp.replayed?.(id ?? intent.id, copy),
    };
  }

  /** An execution that has since yielded may have sent it, and the target may have forgotten the id. */
  async #sentDuringStall({ id }: Intent): Promise<{ readonly result: unknown } | undefined> {
    const read = async () => {
      const records = new Map((await this.#records().reread()).map((one) => [one.name, one]));
      const results = new Map<string, () => unknown>();
      for (const [name, intent] of records) {
        const sent = records.get(name + SENT);
        if (sent) results.set((intent.value() as Intent).id, () => sent.value());
      }
      return results;
    };
    const result = (await getOrInsert(this.#rivals, this.#ownership.stalls, read)).get(id);
    return result && { result: result() };
  }

  async #loadReads(): Promise<EntityReads> {
    const records = this.#records();
    const store = (prefix: string, entry: unknown) => records.keepFirst(prefix + newId(), entry);
    return new EntityReads(await records.earlier(), store);
  }

  async #load(): Promise<Map<string, { value(): unknown }>> {
    return new Map((await this.#records().earlier()).map((record) => [record.name, record]));
  }
}
