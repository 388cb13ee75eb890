import {
  MeshError,
  RECORDS,
  currentWork,
  decodeRecorded,
  encodeEffectResult,
  encodePayload,
  escapeKey,
  isMeshError,
  quote,
  readPart,
  toMeshError,
  type EffectRecord,
  type Envelope,
  type NewEffect,
  type RecordOrigin,
  type RecordPlace,
} from "@plexus/core";
import type { PersonalKey } from "../../base/personal-key.ts";
import { envelopeBytes, readEnvelope } from "../../runtime/stored-envelope.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { Reruns, splitRecords } from "../dead-letters/reruns.ts";
import { failureIn } from "../tasks/kept-results.ts";
import { RERUN, resultFields } from "../tasks/message.ts";
import { NewBlob, dropBlob, readBlob } from "../../data/blobs/blob.ts";
import { effectOwner } from "../tasks/large-values.ts";
import { NOTE } from "../tasks/negative-ack.ts";
import type { TaskServices } from "../tasks/services.ts";
import { placesOfTask } from "../tasks/wanted-results.ts";
import { REPLACE, asFirstWritten, inWrittenOrder } from "../tasks/values/moved-effects.ts";
import { readRecordPages, uncacheRecords } from "./record-pages.ts";
import { droppedAfterUse, type ReplayRoom, type SizedRecord } from "./replay-room.ts";
import { decodeRecord } from "./stored-record.ts";
import { LEDGER, type TaskLedger } from "../../runtime/sends/task-ledger.ts";
import type { Records } from "../../runtime/work-records.ts";

/** The memory that a task may take for its records. */
interface RecordRoom {
  forReplay(): ReplayRoom | undefined;
  add(bytes: number): void;
  reserve(reference: Uint8Array): Promise<void> | undefined;
}

/** The parts of a task's execution that `EffectRecords` uses. */
export interface Recording {
  readonly attempt: number;
  /** When the task was submitted: milliseconds since the epoch. */
  readonly submittedAt: number;
  /** True if an earlier execution may have recorded effects. */
  readonly repeated: boolean;
  /** The encryption key of the person whom the task is about. */
  readonly key: PersonalKey | undefined;
  /** Absent for an event of a named subscription, which is in no task queue. */
  readonly ownership?: { doubt(): void };
  readonly delivered?: Pick<StoredMessage, "header">;
  readonly ledger?: TaskLedger;
  readonly room?: RecordRoom | undefined;
  /** Retries a write until it is stored. While the broker refuses the write, notifies the task's waiters. */
  record<T>(stream: string, write: () => Promise<T>): Promise<T>;
}

interface Task {
  readonly id: string;
}

/** The characters that a record's envelope holds. */
const MAX_NAME = 21_845;
const LEDGER_BYTES = 1_024;
/** An effect that predates the submission by this share of the results' retention time is stale. The margin allows for clock skew. */
const EXPIRED_SHARE = 0.9;

/**
 * Reads and writes the recorded effects of one task. Each effect has its own subject, which accepts one message. The message holds an
 * envelope with the result, and a second envelope with the effect's origin.
 */
export class EffectRecords implements Records {
  /** Ends the stored names and the idempotency keys, if the records belong to a part of a task. */
  readonly #suffix: string;
  readonly #services: TaskServices;
  readonly #execution: Recording;
  readonly #task: Task;
  #ledgerVersion = 0;
  #loaded: EffectRecord[] | undefined;
  /** Set once the records are read, if a retry has replaced some. */
  #reruns: Reruns | undefined;

  constructor(services: TaskServices, execution: Recording, task: Task, suffix = "") {
    this.#suffix = suffix;
    this.#services = services;
    this.#execution = execution;
    this.#task = task;
  }

  /**
   * Reads the records of a task that this process does not execute. It lists their subjects first, because the broker
   * answers a read by wildcard by scanning a whole block of other tasks' records.
   */
  static async ofTask(
    services: TaskServices,
    id: string,
    key?: PersonalKey,
  ): Promise<EffectRecord[]> {
    const reader = { submittedAt: 0, key } as Recording; // a read needs no more of an execution
    const records = new EffectRecords(services, reader, { id });
    const { js, store, runtime } = services;
    const all = await js.subjects(store.effects, runtime.subjects.effect(id, "*"));
    const effects = all.filter((one) => !one.startsWith(runtime.subjects.effect(id, NOTE)));
    const stored = (await Array.fromAsync(js.lastPages(store.effects, effects))).flat();
    const read = await Array.fromAsync(inWrittenOrder(stored), ({ data }) => records.#read(data));
    return splitRecords(read).current;
  }

  /**
   * Preloads the records before the handler starts. If the first effect had to wait for them, a timer could win a race that the recorded
   * result won originally. If the read fails, the first effect reads again and gets the error.
   */
  async load(unneeded: () => boolean): Promise<void> {
    const read = (): Promise<EffectRecord[]> => {
      const room = this.#execution.room?.forReplay();
      const reading = this.#all(room);
      reading.catch(() => room?.release());
      return reading;
    };
    const reading = this.#services.retryUntilDecided(read, { unneeded });
    this.#loaded = await reading.catch(() => undefined);
  }

  /** The records that were read before the handler started. */
  get loaded(): readonly EffectRecord[] | undefined {
    return this.#loaded;
  }

  earlier(): EffectRecord[] | Promise<EffectRecord[]> {
    if (this.#loaded) return this.#loaded;
    return this.#execution.repeated ? this.#services.retryUntilDecided(() => this.#all()) : [];
  }

  /** Reads the records again, as another execution may have added some. */
  async reread(): Promise<EffectRecord[]> {
    return this.#own(await this.#services.retryUntilDecided(() => this.#all()));
  }

  /** Call it when no later execution will need the records. */
  uncache(): void {
    uncacheRecords(this.#services, this.#task.id);
  }

  #own(records: readonly EffectRecord[]): EffectRecord[] {
    if (this.#suffix === "") return [...records];
    return records.filter(({ name }) => readPart(name).suffix === this.#suffix).map(withoutPart);
  }

  /** Returns the records of one of several calls of the handler in a task. */
  async part(suffix: string): Promise<EffectRecords> {
    const part = new EffectRecords(this.#services, this.#execution, this.#task, suffix);
    part.#loaded = part.#own(await this.earlier());
    part.#reruns = this.#reruns;
    return part;
  }

  async write(name: string, value: unknown): Promise<void> {
    await this.#store(name, this.#encode(name, encodePayload(value)));
  }

  async home(): Promise<RecordPlace[]> {
    return placesOfTask(this.#services, this.#task.id);
  }

  warn(text: string): void {
    this.#services.runtime.log.warn({ task: this.#task.id }, text);
  }

  /** Records a value that has no place in the order of a replay. Resolves with the first value that any execution has recorded. */
  keepFirst(id: string, value: unknown): Promise<unknown> {
    return this.carryOut({ id, run: async () => value });
  }

  /** Replaces a record by one that serves an execution equally, so nobody waits for the write. */
  replace(name: string, value: unknown): void {
    const { store, runtime } = this.#services;
    if (!store.replacesEffects) return;
    const headers = { ...REPLACE, ...this.#ledgerHeader() };
    store.effectWrites
      .publish(this.#subject(name), this.#encode(name, encodePayload(value)), { headers })
      .catch((err: unknown) => runtime.log.debug({ err }, "a record keeps its first form"));
  }

  /** Runs the effect and records its result. Resolves with the first result that any execution has recorded. */
  carryOut(effect: NewEffect): Promise<unknown> {
    return this.#reruns ? this.#rerun(this.#reruns, effect) : this.#carryOut(effect);
  }

  async #rerun(reruns: Reruns, effect: NewEffect): Promise<unknown> {
    const name = effect.id + this.#suffix;
    const earlier = reruns.repeated(name) ?? { key: name + reruns.suffixOf(name) };
    const run = async () =>
      "key" in earlier ? effect.run(`${this.#task.id}:${earlier.key}`) : earlier.value;
    const value = await this.#carryOut({ ...effect, run });
    reruns.recorded(name, value);
    return value;
  }

  async #carryOut(effect: NewEffect): Promise<unknown> {
    const { js, store } = this.#services;
    const { id } = effect;
    const most = MAX_NAME - this.#suffix.length;
    if (id.length > most) {
      const text = `The name of an effect may have ${most} characters, and ${quote(id)} has ${id.length}. Make the long part an id, as in ["ask", text].`;
      throw new MeshError("INVALID_INPUT", text);
    }
    if (this.#execution.repeated) {
      // An execution that is still running elsewhere may have recorded the effect since this execution started.
      const last = (subject: string) =>
        this.#services.retryUntilDecided(() => js.last(store.effects, subject));
      let other = await last(this.#subject(id));
      while (other && this.#isLeftOver(other)) other = await last(this.#subject(id, other));
      if (other) return this.#adopt(effect, other.data);
    }
    await effect.prepare?.();
    const value = await effect.run(`${this.#task.id}:${id}${this.#suffix}`);
    // Fail now if the result cannot be recorded. Otherwise the effect would silently run again later.
    const origin = effect.finished?.();
    const encoded = encodeEffectResult(origin?.name ?? id, value, encodePayload);
    if (encoded.length > this.#services.runtime.link.maxPayload)
      return this.#storeLarge(effect, encoded, origin);
    const bytes = this.#encode(id, encoded, origin);
    let first;
    try {
      first = await this.#store(id, bytes);
    } catch (error) {
      if (!isMeshError(error, "MESSAGE_TOO_LARGE")) throw error;
      return this.#storeLarge(effect, this.#clear(readEnvelope(bytes)), origin);
    }
    if (first === undefined)
      return asProgress(effect, decodeRecorded(this.#clear(readEnvelope(bytes))));
    this.#execution.ownership?.doubt(); // another execution has recorded the effect first
    return this.#adopt(effect, first);
  }

  async #storeLarge(
    effect: NewEffect,
    encoded: Uint8Array,
    origin: RecordOrigin | undefined,
  ): Promise<unknown> {
    const { id } = effect;
    const execution = this.#execution;
    const owner = effectOwner(this.#task.id, id + this.#suffix);
    execution.room?.add(encoded.length);
    const what = id === RECORDS.outbox ? "The output with its events" : `The effect ${quote(id)}`;
    const blob = new NewBlob(this.#services, owner, encoded, what);
    const bytes = this.#encode(id, blob.reference, origin);
    await execution.record(this.#services.store.objects.stream, () => blob.keep());
    const first = await this.#store(id, bytes, blob);
    if (first === undefined || Buffer.compare(first, bytes) === 0)
      return asProgress(effect, decodeRecorded(blob.content));
    execution.ownership?.doubt(); // another execution has recorded the effect first
    await dropBlob(this.#services, owner, blob.reference);
    return this.#adopt(effect, first);
  }

  async #adopt(effect: NewEffect, data: Uint8Array): Promise<unknown> {
    const record = await this.#read(data);
    if (effect.owns?.(record.origin) ?? true) return record.value();
    const text = `Another execution of the task has recorded the effect ${quote(effect.id)} for another branch.`;
    throw new MeshError("CONFLICT", text, { retryable: true });
  }

  /** Stores a record. If one exists already, because another execution was faster or an ack was lost, resolves with that record. */
  async #store(name: string, bytes: Uint8Array, blob?: NewBlob): Promise<Uint8Array | undefined> {
    const { store } = this.#services;
    let subject = this.#subject(name);
    const headers = this.#ledgerHeader();
    const publish = (): Promise<number> => store.effectWrites.publish(subject, bytes, { headers });
    const write = blob ? () => blob.keep().then(publish) : publish;
    for (;;) {
      // Loop again only if the conflict was with a write that was never stored, or with a stale effect of an expired task.
      try {
        await this.#execution.record(store.effects, write);
        return undefined;
      } catch (error) {
        if (!isMeshError(error, "CONFLICT")) throw error;
      }
      const first = await this.#services.retryUntilDecided(() =>
        store.certainly(store.effects, subject),
      );
      if (first === undefined) continue;
      if (!this.#isLeftOver(first)) return first.data;
      subject = this.#subject(name, first);
    }
  }

  /** The task's ledger if it has changed, so that an effect's cost outlives this process too. */
  #ledgerHeader(): Record<string, string> | undefined {
    const { ledger } = this.#execution;
    if (ledger === undefined || ledger.version === this.#ledgerVersion) return undefined;
    this.#ledgerVersion = ledger.version;
    return { [LEDGER]: ledger.format(LEDGER_BYTES) };
  }

  async #all(room?: ReplayRoom): Promise<EffectRecord[]> {
    const { id } = this.#task;
    const notes = this.#services.runtime.subjects.effect(id, NOTE); // the prefix of delivery markers, which are not effects
    const stored = inWrittenOrder(await readRecordPages(this.#services, id, room))
      .filter((one) => !one.subject.startsWith(notes) && !this.#isLeftOver(one))
      .map((message) => [message, decodeRecord(message.data, this.#execution.key)] as const);
    await room?.grow(stored.reduce((sum, [, { large }]) => sum + (large?.size ?? 0), 0));
    room?.counted();
    const records: SizedRecord[] = [];
    for (const [message, { record, large }] of stored) {
      const bytes = message.data.length + (large?.size ?? 0);
      const whole = large ? await this.#fetch(record, large.reference) : record;
      records.push({ ...whole, subject: message.subject, bytes });
      this.#execution.ledger?.merge(message.header(LEDGER));
    }
    const marker = this.#execution.delivered?.header(RERUN);
    if (marker && !records.some(({ name }) => name === marker)) {
      await this.write(marker, true);
      records.push({ name: marker, value: () => true, subject: this.#subject(marker), bytes: 0 });
    }
    const { current, retries, dropped } = splitRecords(records);
    if (retries.length === 0)
      return room?.isLarge ? droppedAfterUse(records, room, this.#readAgain.bind(this)) : current;
    this.#reruns ??= new Reruns(current, retries);
    const isDropped = (one: SizedRecord) => dropped.has(one) && failureIn(this.#services, one);
    const failures = await Array.fromAsync(current, isDropped);
    return current.filter((_, i) => !failures[i]);
  }

  #isLeftOver(record: StoredMessage): boolean {
    return this.isOfEarlierTask(asFirstWritten(record).storedAt);
  }

  /** Detects a record of an earlier task with this id. A key whose result has expired reuses the id. */
  isOfEarlierTask(storedAt: number): boolean {
    const { resultsMs } = this.#services.store;
    return resultsMs > 0 && this.#execution.submittedAt - storedAt > resultsMs * EXPIRED_SHARE;
  }

  /** Returns the subject of an effect's record. @param leftOver an expired task's record that occupies the subject tried before */
  #subject(name: string, leftOver?: StoredMessage): string {
    const whole = name + this.#suffix;
    const free =
      whole +
      (this.#reruns?.suffixOf(whole) ?? "") +
      (leftOver ? `@${asFirstWritten(leftOver).sequence}` : "");
    return this.#services.runtime.subjects.effect(this.#task.id, escapeKey(free));
  }

  #encode(name: string, encoded: Uint8Array, origin?: RecordOrigin): Uint8Array {
    const { attempt, key } = this.#execution;
    // No release reads the ids in these envelopes, and the subject names the task.
    const unnamed = { id: "", client: "", name: "" };
    const named = { ...unnamed, name: name + this.#suffix };
    const result = envelopeBytes(resultFields(named, "", { encoded }, attempt, 0, key));
    if (origin === undefined) return result;
    const beside = envelopeBytes(resultFields(unnamed, "", { value: origin }, attempt));
    return Buffer.concat([result, beside]);
  }

  async #readAgain(subject: string): Promise<unknown> {
    const { js, store } = this.#services;
    const stored = await this.#services.retryUntilDecided(() => js.last(store.effects, subject));
    if (stored) return (await this.#read(stored.data)).value();
    throw new MeshError("CONFLICT", "A record of the task has been deleted.", { retryable: true });
  }

  async #read(data: Uint8Array): Promise<EffectRecord> {
    const { record, large } = decodeRecord(data, this.#execution.key);
    return large ? this.#fetch(record, large.reference) : record;
  }

  /** Fetches a large value now, because the order in which a replay returns results must not depend on a download. */
  async #fetch(record: EffectRecord, reference: Uint8Array): Promise<EffectRecord> {
    try {
      const owner = effectOwner(this.#task.id, record.name);
      await this.#execution.room?.reserve(reference);
      const content = await readBlob(this.#services, owner, reference, { untilMs: Infinity });
      return { ...record, value: () => decodeRecorded(content) };
    } catch (error) {
      const value = (): never => {
        throw toMeshError(error);
      };
      return { ...record, value };
    }
  }

  #clear({ payload }: Envelope): Uint8Array {
    const { key } = this.#execution;
    return key ? key.decrypt(payload) : payload;
  }
}

/** Passes a newly stored result on, once the death of this host no longer counts against the work. */
function asProgress(effect: NewEffect, value: unknown): unknown {
  // Plexus's own records have no origin, and some of them are new in every execution.
  const storing =
    effect.finished && currentWork().handler?.execution?.running?.permit?.noteProgress();
  return storing ? storing.then(() => value) : value;
}

function withoutPart(record: EffectRecord): EffectRecord {
  return { ...record, name: readPart(record.name).name };
}
