import { setImmediate as nextTurn } from "node:timers/promises";
import {
  RECORDS,
  asRecorded,
  decodeRecorded,
  decodePayload,
  encodePayload,
  fingerprint,
  isMeshError,
  writeName,
  type Intent,
  type MeshError,
  type Work,
  type FollowUp,
  type SendPlace,
} from "@plexus/core";
import { newId } from "../../../runtime/runtime.ts";
import { EntityReads } from "../../../runtime/sends/entity-reads.ts";
import {
  branchesMs,
  changedSend,
  doubtfulSend,
  isUndecided,
} from "../../../runtime/sends/refused-send.ts";
import { placeOfSend } from "../../../runtime/sends/send-group.ts";
import { SendRecords, type Entry, type Wanted } from "../../../runtime/sends/send-records.ts";
import type { TaskOwnership } from "../ownership/task-ownership.ts";
import type { EffectRecords } from "../../records/effect-records.ts";
import type { Execution } from "../../../runtime/executor/execution.ts";

type Stalls = Pick<TaskOwnership, "checkStall" | "stalls">;

export type FollowUpRecords = Pick<EffectRecords, "earlier" | "keepFirst" | "reread" | "write">;

type Known = Map<string, { value(): unknown }>;

type Recorded = Pick<Entry, "name" | "intent" | "isNew">;

/** A follow-up sends after `before` and then calls `begin`, so that follow-ups leave in order. */
interface Turn {
  readonly before: Promise<unknown> | undefined;
  readonly begin: () => void;
}

/** A follow-up that the handler has requested in this execution. */
interface Call {
  readonly followUp: FollowUp<unknown>;
  readonly turn: Turn;
  readonly place: SendPlace | undefined;
  /** Hashes the operation, the target and the enclosing effect with an id, or with none. */
  readonly groupOf: (id: string | undefined) => string;
  /** The fingerprint of the value. */
  readonly print: string;
  /** A copy of the value, which the handler may change before it is sent. */
  readonly value: unknown;
}

/** For a replay, which owns no task. */
const NEVER_STALLS: Stalls = { checkStall: () => undefined, stalls: 0 };

/**
 * Makes the follow-ups of a task take effect once, in the order of their calls. Each has two
 * records among the task's effects: its intent, and then its result. A follow-up finds them by its
 * target and its id. A listener's follow-up without an id finds them by its content.
 */
export class FollowUps {
  /** Set once the handler has thrown, after which its branches may never come to their records. */
  hasFailed = false;
  readonly #execution: Execution;
  readonly #records: FollowUpRecords;
  /** Set once a send has been refused, after which nothing more is sent. */
  #refusal: MeshError | undefined;
  readonly #pending = new Set<Promise<unknown>>();
  /** How often this execution has used each id. */
  readonly #uses = new Map<string, number>();
  readonly #intents = new Map<string, Promise<Intent>>();
  /** The records of earlier executions, and the results of this one, by name. */
  readonly #known: Known = new Map();
  #loading: Promise<void> | undefined;
  /** True if earlier executions have left records. */
  #isRepeated = false;
  #reads: Promise<EntityReads> | undefined;
  #sendRecords: SendRecords | undefined;
  /** Resolves when all calls so far have begun to send, or need not send. */
  #begun: Promise<unknown> | undefined;
  readonly #ownership: Stalls;
  /** For each stall: the results that other executions have recorded, by the id of their intent. */
  readonly #rivals = new Map<number, Promise<Map<string, () => unknown>>>();

  constructor(execution: Execution, records: FollowUpRecords, ownership: Stalls = NEVER_STALLS) {
    this.#execution = execution;
    this.#records = records;
    this.#ownership = ownership;
  }

  /** True until all follow-ups so far have ended. */
  get busy(): boolean {
    return this.#pending.size > 0;
  }

  /** Waits for the follow-ups that the handler has not awaited, so that they precede those of the key's next event. */
  async settled(): Promise<void> {
    while (this.busy) await Promise.allSettled(this.#pending);
  }

  async once<T>(work: Work, followUp: FollowUp<T>): Promise<T> {
    const before = this.#begun;
    const { promise, resolve: begin } = Promise.withResolvers<void>();
    this.#begun = promise.then(() => before);
    const running = this.#start(work, followUp, { before, begin });
    this.#pending.add(running);
    try {
      return (await running) as T;
    } finally {
      begin();
      this.#pending.delete(running);
    }
  }

  async #start(work: Work, followUp: FollowUp<unknown>, turn: Turn): Promise<unknown> {
    if (this.#refusal) throw this.#execution.stop(this.#refusal);
    const { name, target, value, id: given } = followUp;
    const [effectKey] = this.#execution.runningKeys;
    const step = work.step?.name; // a graph that runs inside the handler skips its recorded steps too
    const print = fingerprint(given === undefined ? (followUp.content ?? value) : value);
    const call: Call = {
      followUp,
      turn,
      place: placeOfSend(work),
      groupOf: (id) => fingerprint([name, target, id, effectKey, step?.graph, step?.step]),
      print,
      // `send` reports a value that cannot be encoded.
      value: print ? decodePayload(Uint8Array.from(encodePayload(value))) : value,
    };
    await (this.#loading ??= this.#load());
    return given === undefined ? this.#byContent(call) : this.#byId(call, given);
  }

  /** @param recordedAs the id in the names of the records. The first tenant to use an id keeps it. */
  async #byId(call: Call, id: string, recordedAs = id): Promise<unknown> {
    const group = call.groupOf(recordedAs);
    const { owner } = call.followUp;
    // A target that remembers ids is asked at each use, because it may refuse another input, or restart a canceled task.
    const use = call.followUp.find ? 1 : (this.#uses.get(group) ?? 0) + 1;
    this.#uses.set(group, use);
    const name = writeName({ kind: "intent", group, number: use });
    // An earlier release may have stored the event, under an id without a suffix.
    const plain = (): Call => ({ ...call, followUp: owner?.plain() ?? call.followUp });
    const first = writeName({ kind: "intent", group, number: 1 });
    const isFirstUse = !this.#known.has(first) && !this.#intents.has(name);
    if (this.#execution.task?.once !== undefined && this.#isRepeated && isFirstUse) {
      const entry = await this.#unnamed.adopt(group, contentOf(call));
      if (entry) return this.#resume(plain(), entry.intent.id, entry);
    }
    const own: Intent = {
      id: newId(),
      at: Date.now(),
      value: call.print,
      ...(owner && { suffix: owner.suffix }),
    };
    const store = async () =>
      (this.#known.get(name)?.value() ?? (await this.#records.keepFirst(name, own))) as Intent;
    const intent = await this.#intents.getOrInsertComputed(name, store);
    const entry = { name, intent, isNew: intent.id === own.id };
    if (intent.suffix === owner?.suffix) return this.#resume(call, id, entry);
    if (intent.suffix === undefined) return this.#resume(plain(), id, entry);
    return this.#byId(call, id, `${id} of${owner?.suffix}`);
  }

  async #byContent(call: Call): Promise<unknown> {
    const { followUp, turn } = call;
    const onWait = (): number => {
      turn.begin(); // the branch that it waits for may have to send something else first
      return branchesMs(this.#execution.scope.deadlineMs);
    };
    const wanted = { ...contentOf(call), place: call.place, hasActed: followUp.hasActed, onWait };
    const entry = await this.#unnamed.claim(wanted);
    if (entry === undefined) return this.#refuse(changedSend(followUp, "option"));
    return this.#resume(call, entry.intent.id, entry, (error) => {
      // A target that can be asked about an id needs no record of its refusal.
      const isInDoubt = followUp.hasActed || this.#execution.scope.canceled || isUndecided(error);
      return this.#unnamed.release(wanted, entry, isMeshError(error) && !isInDoubt);
    });
  }

  /** Returns the recorded result of an intent, or sends it under an id and records the result. */
  async #resume(
    call: Call,
    id: string,
    entry: Recorded,
    onFailure?: (error: unknown) => Promise<void>,
  ): Promise<unknown> {
    const { followUp } = call;
    const { name } = entry;
    const known = this.#known;
    const sent = known.get(sentName(name)) ?? (await decrypted(call, known, name));
    if (sent) {
      await nextTurn(); // the replay of effects expects I/O wherever the first execution had it
      followUp.replayed?.(id, call.value);
      return sent.value();
    }
    const answer = await this.#send(call, id, entry).catch(async (error: unknown) => {
      await onFailure?.(error);
      throw error;
    });
    entry.isNew = false;
    if (followUp.wasRead?.()) return answer;
    const result = await this.#keep(followUp, name, answer);
    // A retry of the enclosing effect or node, or another use of the id, comes to the intent again.
    if (call.place || followUp.find) {
      const copy = asRecorded(result);
      known.set(sentName(name), { value: () => asRecorded(copy) });
    }
    return result;
  }

  async #refuse(error: MeshError): Promise<never> {
    if (this.#execution.scope.canceled) throw this.#execution.scope.canceled;
    // The handler's own error then decides, and its next execution may come to all records.
    if (this.hasFailed) throw error;
    if (this.#refusal) throw this.#execution.stop(this.#refusal);
    this.#refusal = error;
    this.#execution.stop(error);
    await this.#records.write(RECORDS.changed, true);
    throw error;
  }

  async #send(call: Call, id: string, { name, intent, isNew }: Recorded) {
    const { followUp, turn, print, value } = call;
    if (!isNew && this.#isBeyondRecall(followUp, name, intent))
      return this.#refuse(doubtfulSend(followUp, "option"));
    let found = isNew ? undefined : await followUp.find?.(id, intent.at);
    await turn.before;
    if (this.#refusal) throw this.#execution.stop(this.#refusal);
    const checking = this.#ownership.checkStall();
    if (checking) await checking;
    if (this.#ownership.stalls > 0) found ??= await this.#sentDuringStall(intent);
    const send = () => {
      const sending = found ? found.result : followUp.send(id, value, print !== intent.value);
      turn.begin();
      return sending;
    };
    if (followUp.entity === undefined || followUp.personal) return send();
    const key = fingerprint([followUp.entity, followUp.target]);
    const command = { key, intent: intent.id, input: print };
    return (await (this.#reads ??= this.#loadReads())).answer(command, followUp, send);
  }

  /** True if a lost host may have sent an intent so long ago that the target has no trace of it. */
  #isBeyondRecall(followUp: FollowUp<unknown>, name: string, { at }: Intent) {
    if (!followUp.mayHaveForgotten?.(at) || !this.#execution.task?.ledger?.state.interrupted)
      return false;
    const names = [...this.#known.keys()];
    return names.indexOf(name) > names.indexOf(RECORDS.waived);
  }

  /** Records the result of an intent. Resolves with the first that any execution has recorded. */
  async #keep(followUp: FollowUp<unknown>, intent: string, result: unknown): Promise<unknown> {
    if (!(followUp.personal || followUp.cipher) || result === undefined)
      return this.#records.keepFirst(sentName(intent), result);
    const encrypted = (await followUp.cipher?.())?.encrypt(encodePayload(result));
    if (encrypted)
      await this.#records.keepFirst(writeName({ kind: "encrypted", intent }), encrypted);
    return result;
  }

  /** The records of the sends without an id. */
  get #unnamed(): SendRecords {
    return (this.#sendRecords ??= new SendRecords(this.#records, this.#known, newId));
  }

  /** An execution that has since yielded may have sent it, and the target may have forgotten the id. */
  async #sentDuringStall({ id }: Intent): Promise<{ readonly result: unknown } | undefined> {
    const read = async () => {
      const records = new Map((await this.#records.reread()).map((one) => [one.name, one]));
      const results = new Map<string, () => unknown>();
      for (const [name, intent] of records) {
        const sent = records.get(sentName(name));
        if (sent) results.set((intent.value() as Intent).id, () => sent.value());
      }
      return results;
    };
    const result = (await this.#rivals.getOrInsertComputed(this.#ownership.stalls, read)).get(id);
    return result && { result: result() };
  }

  async #loadReads(): Promise<EntityReads> {
    const records = this.#records;
    const store = (entry: unknown) =>
      records.keepFirst(writeName({ kind: "reads", id: newId() }), entry);
    return new EntityReads(await records.earlier(), store);
  }

  async #load(): Promise<void> {
    const earlier = await this.#records.earlier();
    this.#isRepeated = earlier.length > 0;
    for (const record of earlier) this.#known.set(record.name, record);
  }
}

function contentOf({ followUp, groupOf, print }: Call): Wanted {
  return { group: groupOf(undefined), content: { value: print, ...followUp.terms } };
}

const sentName = (intent: string) => writeName({ kind: "sent", intent });

async function decrypted({ followUp }: Call, known: Known, intent: string) {
  const record = known.get(writeName({ kind: "encrypted", intent }));
  const cipher = record && (await followUp.cipher?.());
  return cipher && { value: () => decodeRecorded(cipher.decrypt(record.value())) };
}
