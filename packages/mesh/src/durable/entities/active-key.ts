import {
  BoundedMap,
  MeshError,
  encodePayload,
  escapeKey,
  foldRecorded,
  sleep,
  type Entity,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import {
  clearCommand,
  encryptCommand,
  readCommand,
  type CommandRecord,
} from "../../data/partitions/record.ts";
import type { EntityServices } from "../../data/partitions/services.ts";
import { MAX_SINCE_FENCE, type PartitionLog } from "../../data/partitions/partition-log.ts";
import { readTrail } from "../../data/partitions/record-chain.ts";
import type { HostedPartition } from "../../data/partitions/hosted-partition.ts";
import { nextMessage } from "../../transport/jetstream/subject-source.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { isEncrypted, type PersonalKey } from "../../base/personal-key.ts";
import { ciphertextOf } from "../../data/partitions/encrypted-event.ts";
import { inherit, type HandoverOutcome } from "./slow-command.ts";
import { endsWith, printOf, readSnapshot, type Snapshot } from "./snapshot.ts";
import { logBackgroundFailure } from "../../runtime/retry-until-decided.ts";

/** The partition that a key belongs to. */
export interface KeyContext extends HostedPartition {
  /** Aborts when the partition is moving to another owner. Commands that have not started must not start after that. */
  readonly stopping: AbortSignal;
  /** Whether a former owner may still be executing a command on any key of the partition. */
  hasNotes(): Promise<boolean>;
}

const BATCH = 256;
/**
 * The number of records between snapshots, which bounds how many are read to load a key. It is randomized up to double, so that busy keys
 * do not all take snapshots at once. Larger snapshots are taken less often, to spread their cost over more records.
 */
const SNAPSHOT_EVERY = { least: 64, most: 256, bytesPerRecord: 1_024 };
/** The fewest new records that justify a handover snapshot. The next owner reads fewer records as fast as a snapshot. */
const MIN_HANDOVER_RECORDS = 3;
/** How many command ids a key remembers for deduplication: 1,000, plus the most commands that a new owner may see again. */
const REMEMBERED = 1_000 + MAX_SINCE_FENCE;
const LAG_MS = 20; // pause before asking a lagging replica again
const MAX_LAGS = 100;
const nothing = (): void => undefined;

/** One entity key in its owner's memory: the key's state, and the ids of its recent commands. */
export class ActiveKey {
  readonly key: string;
  readonly token: string;
  state: unknown;
  /** The sequence of the key's last record, or 0 if the key has no records. */
  version = 0;
  /** The key's last recorded durable command, with its sequence in the command stream. */
  lastDurable: { readonly id: string; readonly sequence: number } | undefined;
  /** The number of this key's commands that are running or queued. */
  pending = 0;
  usedMs = nowMs();
  /** The log to which this key's records are appended. */
  readonly log: PartitionLog;
  /** Resolves when the state is loaded. If it rejects, no command of this key can run until the key is loaded again. */
  readonly loaded: Promise<void>;
  /** Maps the id of each recent command to the sequence of its record. */
  readonly #remembered = new BoundedMap<string, number>(REMEMBERED);
  readonly #services: EntityServices;
  readonly #contract: Entity;
  readonly #partition: number;
  /** Once one record of the key is encrypted, all later records are too, whatever this owner's contract says. */
  #encrypts: boolean;
  /** The personal key that encrypted the last record. */
  #personal: PersonalKey | undefined;
  #records = 0; // records since the last snapshot
  #hasSnapshot = false;
  #appended = false;
  #snapshotAt = spread(SNAPSHOT_EVERY.least); // the record count at which the next snapshot is due
  #turn: Promise<void> = Promise.resolve();
  #handoverOutcome: HandoverOutcome | undefined;
  /** The id of the request that was given the outcome of the command which the key's former owner had started. */
  #outcomeRecipient: string | undefined;

  constructor(context: KeyContext, key: string) {
    const { host, journal, partition } = context;
    this.#services = host.services;
    this.#contract = host.contract;
    this.#encrypts = host.contract.forgettable === true;
    this.log = journal;
    this.#partition = partition;
    this.key = key;
    this.token = escapeKey(key);
    this.state = host.contract.initial(key);
    this.loaded = Promise.all([context.hasNotes(), this.#load()]).then(([noted]) =>
      noted ? this.#inherit(context) : undefined,
    );
    this.loaded.catch(nothing); // the error is reported to the next command that gets its turn
  }

  /** The number of command ids that this key remembers. */
  get remembered(): number {
    return this.#remembered.size;
  }

  /** True if loading the key again would lose nothing. A former owner's unrecorded outcome can be read only once. */
  get reloadable(): boolean {
    return this.pending === 0 && this.#handoverOutcome === undefined;
  }

  get encrypts(): boolean {
    return this.#encrypts;
  }

  /**
   * Returns the outcome of a command at the key's former owner, if the command left no record. Only the first request that asks gets the
   * outcome, because another request means to execute the command again. The first request gets a result on every repeat: its caller
   * resends it when the former owner reports the move, which is just when the result arrives here.
   */
  takeHandoverOutcome(id: string, request: string): HandoverOutcome | undefined {
    const handoverOutcome = this.#handoverOutcome;
    if (handoverOutcome?.id !== id || (this.#outcomeRecipient ??= request) !== request)
      return undefined;
    if ("repeat" in handoverOutcome) this.#handoverOutcome = undefined;
    return handoverOutcome;
  }

  /** Whether a former owner of the key was lost while executing this command. */
  lostHostOf(id: string): boolean {
    const found = this.#handoverOutcome;
    return found?.id === id && "repeat" in found && found.repeat.cause === "host_lost";
  }

  /** Runs `work` after all earlier work on this key has ended. Rejects if the key could not be loaded, or is forgotten. */
  async inTurn<T>(work: () => Promise<T>): Promise<T> {
    this.pending++;
    const result = this.#turn
      .then(() => this.loaded)
      .then(() => (this.#encrypts ? this.log.personalKey("find", this.token).then(work) : work()));
    this.#turn = result.then(nothing, nothing);
    try {
      return await result;
    } finally {
      this.pending--;
      this.usedMs = nowMs();
    }
  }

  /** Whether a command is among the key's recently recorded commands. */
  remembers(id: string): boolean {
    return this.#remembered.has(id);
  }

  /** Reads the record of a remembered command. Rejects with `NO_TASK` if the journal has lost the record. */
  async recorded(id: string): Promise<CommandRecord> {
    const sequence = this.#remembered.get(id)!;
    const source = this.log.source(this.token);
    for (let lags = 0; lags < MAX_LAGS; lags++) {
      // Retry only if the answering replica is behind.
      const found = await nextMessage(source, sequence);
      if (found?.sequence === sequence) return this.#clear(readCommand(found.data));
      if (found) break;
      await sleep(LAG_MS);
    }
    const text = `Command ${id} of ${this.#contract.name} ${this.key} was executed, but its record is gone.`;
    throw new MeshError("NO_TASK", text, { details: { executed: true } });
  }

  /** Reads the record of a command, if it is the first that the key has executed after a version. */
  async recordedAfter(version: number, id: string): Promise<CommandRecord | undefined> {
    const found = await nextMessage(this.log.source(this.token), version + 1);
    if (found === undefined) return undefined;
    const record = readCommand(found.data);
    if (record.id === id) return this.#clear(record);
    // The record of a command that could not begin has no link, and has not raised the version.
    return record.previous === undefined ? this.recordedAfter(found.sequence, id) : undefined;
  }

  /** Appends a record, and then makes `state` the key's state. Rejects as {@link PartitionLog.append} does. */
  async append(
    record: Omit<CommandRecord, "epoch">,
    state: unknown,
    trace: string | undefined,
  ): Promise<void> {
    const personal = this.#encrypts ? await this.log.personalKey("ensure", this.token) : undefined;
    if (personal) this.#personal = personal;
    const kept = personal ? encryptCommand(personal, record) : record;
    const sequence = await this.log.append(this.token, kept, trace);
    this.state = state;
    this.version = sequence;
    this.#remember(record, sequence);
    this.#appended = true;
    if (++this.#records >= this.#snapshotAt) this.#takeSnapshot();
  }

  /**
   * Refreshes the snapshot for the next owner, if this owner has written the key and has no pending commands. Returns the snapshot's size,
   * or 0. A key with a short history has no snapshot, and the next owner's code folds it from the start.
   */
  snapshotForHandover(): number {
    if (!this.#hasSnapshot || !this.#appended || this.pending > 0) return 0;
    return this.#records >= MIN_HANDOVER_RECORDS ? this.#takeSnapshot() : 0;
  }

  get #snapshotSubject(): string {
    const { subjects } = this.#services.runtime;
    return subjects.snapshot(this.#contract.name, this.#partition, this.token);
  }

  async #load(): Promise<void> {
    const { js, store, runtime } = this.#services;
    await this.log.settled(); // wait for pending writes, so that the load misses no record of this key
    const [last, snapshot] = await Promise.all([
      this.log.last(this.token),
      this.log.retryUntilDecided(() => js.last(store.snapshots, this.#snapshotSubject)),
    ]);
    if (last === undefined) return;
    if (snapshot && isEncrypted(snapshot.data)) {
      this.#encrypts = true;
      this.#personal = await this.log.personalKey("getOrThrow", this.token);
    }
    const found =
      snapshot &&
      readSnapshot(this.#contract, this.key, snapshot.data, this.#personal, runtime.log);
    if (found && (await this.#isRecorded(found, last))) this.#restore(found);
    const source = this.log.source(this.token);
    const trail = await readTrail(source, last, this.version, ({ data }) => readCommand(data));
    await this.#foldAll(trail);
    while (this.version < last.sequence) {
      this.log.assertOwned();
      const from = this.version + 1;
      // Read the batches one after another, because each starts where the previous one ended.
      const records = await source.ask(() => js.batch(source.stream, source.subject, from, BATCH));
      await this.#foldAll(
        records.map(({ sequence, data }) => ({ sequence, record: readCommand(data) })),
      );
      if (records.length === 0) await sleep(LAG_MS);
    }
    // Replace an ignored snapshot now, or a key that is only read would be folded at each load.
    const lacksKey = this.#encrypts && this.#personal === undefined;
    if (snapshot && !found && !lacksKey) this.#takeSnapshot();
  }

  /** Waits for a command that a former owner is still executing, and records its result before any other command runs. */
  async #inherit(context: KeyContext): Promise<void> {
    const found = await inherit(context, this, context.stopping);
    if (found === undefined || !("record" in found) || !found.recorded) {
      this.#handoverOutcome = found;
      return;
    }
    const state = foldRecorded(this.#contract, this.state, found.record.events);
    await this.append(found.record, state, undefined);
  }

  async #foldAll(records: readonly { sequence: number; record: CommandRecord }[]): Promise<void> {
    for (const { sequence, record } of records) {
      const clear = this.#clear(record);
      this.#fold(sequence, clear instanceof Promise ? await clear : clear);
    }
  }

  #clear(record: CommandRecord): CommandRecord | Promise<CommandRecord> {
    if (ciphertextOf(record.events[0]) === undefined) return record;
    this.#encrypts = true;
    const { personalKeys } = this.#services.runtime;
    return this.log.retryUntilDecided(async () =>
      clearCommand(personalKeys, this.#contract.name, record, { untilMs: 0 }),
    );
  }

  #fold(sequence: number, record: CommandRecord): void {
    this.state = foldRecorded(this.#contract, this.state, record.events);
    this.version = sequence;
    this.#records++;
    this.#remember(record, sequence);
  }

  #remember({ id, durable }: Pick<CommandRecord, "id" | "durable">, sequence: number): void {
    this.#remembered.set(id, sequence);
    if (durable !== undefined) this.lastDurable = { id, sequence: durable };
  }

  /** Whether the snapshot's last record is still in the journal. */
  async #isRecorded(snapshot: Snapshot, last: StoredMessage): Promise<boolean> {
    const { js, stream, subject, ask } = this.log.source(this.token);
    const { version } = snapshot;
    const found =
      version >= last.sequence ? last : await ask(() => js.next(stream, subject, version));
    return endsWith(snapshot, found);
  }

  #restore({ state, version, remembered, lastDurable }: Snapshot): void {
    this.lastDurable = lastDurable;
    this.state = state;
    this.version = version;
    this.#hasSnapshot = true;
    for (const [id, sequence] of remembered) this.#remembered.set(id, sequence);
  }

  /** Writes a snapshot in the background, and returns its size. A snapshot only saves time, so a failed one is just taken later. */
  #takeSnapshot(): number {
    const { js, runtime } = this.#services;
    this.#records = 0;
    this.#hasSnapshot = true;
    const { version, state, lastDurable } = this;
    const remembered = [...this.#remembered];
    try {
      const snapshot: Snapshot = {
        contract: printOf(this.#contract, this.key),
        version,
        state,
        remembered,
        lastDurable,
      };
      const bytes = this.#personal?.encryptValue(snapshot) ?? Buffer.from(encodePayload(snapshot));
      const { least, most, bytesPerRecord } = SNAPSHOT_EVERY;
      this.#snapshotAt = spread(Math.min(most, Math.max(least, bytes.length / bytesPerRecord)));
      js.publish(this.#snapshotSubject, bytes).catch((error: unknown) =>
        logBackgroundFailure(runtime.log, { err: error, key: this.key }, "no snapshot taken"),
      );
      return bytes.length;
    } catch (error) {
      runtime.log.debug({ err: error, key: this.key }, "the state of this key cannot be stored");
      return 0;
    }
  }
}

function spread(records: number): number {
  return records * (1 + Math.random());
}
