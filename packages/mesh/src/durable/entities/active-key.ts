import {
  MeshError,
  asRecorded,
  decodePayload,
  encodePayload,
  escapeKey,
  isMeshError,
  sleep,
  type Entity,
  type RecordedEvent,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import {
  clearCommand,
  encryptCommand,
  foldRecorded,
  readCommand,
  type CommandRecord,
} from "../../data/partitions/record.ts";
import type { EntityServices } from "../../data/partitions/services.ts";
import { MAX_SINCE_FENCE, type PartitionLog } from "../../data/partitions/partition-log.ts";
import { readTrail } from "../../data/partitions/record-chain.ts";
import type { HostedPartition } from "../../data/partitions/hosted-partition.ts";
import { nextMessage } from "../../transport/jetstream/subject-source.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { dropOldest } from "../../base/drop-oldest.ts";
import { isEncrypted, type PersonalKey } from "../../base/personal-key.ts";
import { ciphertextOf } from "../../data/partitions/encrypted-event.ts";
import { inherit, type Inheritance } from "./slow-command.ts";
import { logSetback } from "../../runtime/retry-until-decided.ts";

/** The partition that a key belongs to. */
export interface KeySite extends HostedPartition {
  /** Fires, for the reason that the partition has moved, when what has not begun is not to begin any more. */
  readonly stopping: AbortSignal;
  /** Whether a former owner may still execute a command of some key. */
  hasNotes(): Promise<boolean>;
}

/** The fold of a key up to one of its records. */
interface Snapshot {
  /** Contracts of another version fold in another way. */
  readonly contract: string;
  readonly version: number;
  readonly state: unknown;
  readonly remembered: readonly (readonly [id: string, sequence: number])[];
}

const BATCH = 256;
/**
 * Records between snapshots, which is what an activation reads, or up to twice as many: keys that are busy together are not to take theirs
 * together. More if these are large, as each record pays for its share.
 */
const SNAPSHOT_EVERY = { least: 64, most: 256, bytesPerRecord: 1_024 };
/** Fewer records are read by the next owner as fast as a snapshot is. */
const WORTH_BEQUEATHING = 3;
/** Commands of a key whose ids are good for a repetition; beyond, as many more as a new owner may meet once more. */
const REMEMBERED = 1_000 + MAX_SINCE_FENCE;
const LAG_MS = 20; // before a replica that is behind is asked again
const MAX_LAGS = 100;
const nothing = (): void => undefined;

/** One key in the memory of its owner: its state, and which commands made it so. */
export class ActiveKey {
  readonly key: string;
  readonly token: string;
  state: unknown;
  /** Sequence of the key's last record; 0: nothing was ever recorded. */
  version = 0;
  /** Commands of this key that run or wait. */
  pending = 0;
  usedMs = nowMs();
  /** Where this key's records go. */
  readonly log: PartitionLog;
  /** Rejects if the state cannot be told. Then nothing of this key can be executed, and it has to be loaded anew. */
  readonly loaded: Promise<void>;
  /** Sequence of the record of each of the last commands. */
  readonly #remembered = new Map<string, number>();
  readonly #services: EntityServices;
  readonly #contract: Entity;
  readonly #partition: number;
  /** Once a record of the key is encrypted, all behind it are, whatever this owner's contract says. */
  #encrypts: boolean;
  /** What the last record was encrypted with. */
  #personal: PersonalKey | undefined;
  #records = 0; // since the last snapshot
  #hasSnapshot = false;
  #appended = false;
  #snapshotAt = spread(SNAPSHOT_EVERY.least); // records
  #turn: Promise<void> = Promise.resolve();
  #inheritance: Inheritance | undefined;
  /** The request that has been told of the inheritance. */
  #heir: string | undefined;

  constructor(site: KeySite, key: string) {
    const { home, journal, partition } = site;
    this.#services = home.services;
    this.#contract = home.contract;
    this.#encrypts = home.contract.forgettable === true;
    this.log = journal;
    this.#partition = partition;
    this.key = key;
    this.token = escapeKey(key);
    this.state = home.contract.initial(key);
    this.loaded = Promise.all([site.hasNotes(), this.#load()]).then(([noted]) =>
      noted ? this.#inherit(site) : undefined,
    );
    this.loaded.catch(nothing); // the process that comes in turn meets it
  }

  /** How many of its commands this key remembers. */
  get remembered(): number {
    return this.#remembered.size;
  }

  get encrypts(): boolean {
    return this.#encrypts;
  }

  /**
   * What became of this command at the key's former owner, if it left no record. Only the first request that asks is told, as
   * another one means to have it executed again. A result is told to that request each time: its caller repeats it when the former owner
   * says that the partition has moved, which is just when the result arrives here.
   */
  takeInheritance(id: string, request: string): Inheritance | undefined {
    const inheritance = this.#inheritance;
    if (inheritance?.id !== id || (this.#heir ??= request) !== request) return undefined;
    if ("repeat" in inheritance) this.#inheritance = undefined;
    return inheritance;
  }

  /** Whether a former owner of the key has vanished while it executed this command. */
  lostHostOf(id: string): boolean {
    const found = this.#inheritance;
    return found?.id === id && "repeat" in found && found.repeat.cause === "host_lost";
  }

  /** Runs `work` when everything before it has ended; rejects if the key could not be loaded, or is forgotten. */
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

  /** Whether a command is among the last ones that were recorded. */
  remembers(id: string): boolean {
    return this.#remembered.has(id);
  }

  /** The record of a command that is remembered. Rejects with `NO_TASK` if the journal has lost it. */
  async recorded(id: string): Promise<CommandRecord> {
    const sequence = this.#remembered.get(id)!;
    const source = this.log.source(this.token);
    for (let lags = 0; lags < MAX_LAGS; lags++) {
      // Again only if who answers is behind.
      const found = await nextMessage(source, sequence);
      if (found?.sequence === sequence) return this.#clear(readCommand(found.data));
      if (found) break;
      await sleep(LAG_MS);
    }
    const text = `Command ${id} of ${this.#contract.name} ${this.key} was executed, but its record is gone.`;
    throw new MeshError("NO_TASK", text);
  }

  /** Appends a record of this key, behind which the state is this one. Rejects as {@link PartitionLog.append} does. */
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
    this.#remember(record.id, sequence);
    this.#appended = true;
    if (++this.#records >= this.#snapshotAt) this.#takeSnapshot();
  }

  /**
   * Renews the snapshot for the next owner, if this one has written the key and is done with it. Returns its bytes, or 0.
   * A key with a short history has none, and is folded anew by whatever code comes next.
   */
  bequeath(): number {
    if (!this.#hasSnapshot || !this.#appended || this.pending > 0) return 0;
    return this.#records >= WORTH_BEQUEATHING ? this.#takeSnapshot() : 0;
  }

  /** The state after an event that happens now, and how it is recorded. Throws `INVALID_INPUT` if it is not of its schema. */
  apply(state: unknown, name: string, data: unknown): { state: unknown; event: RecordedEvent } {
    const [type, kept, version = 1] = this.#contract.types.record(name, data, true);
    // As the next owner will read it: both come to the same state.
    const event: RecordedEvent = [type, asRecorded(kept, true), version];
    try {
      return { state: foldRecorded(this.#contract, state, [event]), event };
    } catch (cause) {
      if (!isMeshError(cause, "INCOMPATIBLE_EVENT")) throw cause;
      const text = `${this.#contract.name}: event ${name} could not be read again. Its schema must accept its own output, after that has been encoded and decoded: ${cause.message}`;
      throw new MeshError("INVALID_INPUT", text, { cause });
    }
  }

  get #snapshotSubject(): string {
    const { subjects } = this.#services.runtime;
    return subjects.snapshot(this.#contract.name, this.#partition, this.token);
  }

  async #load(): Promise<void> {
    const { js, store } = this.#services;
    await this.log.settled(); // nothing is to be recorded of this key that it does not meet
    const [last, snapshot] = await Promise.all([
      this.log.last(this.token),
      this.log.retryUntilDecided(() => js.last(store.snapshots, this.#snapshotSubject)),
    ]);
    if (last === undefined) return;
    if (snapshot && isEncrypted(snapshot.data)) {
      this.#encrypts = true;
      this.#personal = await this.log.personalKey("demand", this.token);
    }
    const found = snapshot && this.#readSnapshot(snapshot.data);
    if (found && (await this.#isRecorded(found, last))) this.#restore(found);
    const source = this.log.source(this.token);
    const trail = await readTrail(source, last, this.version, ({ data }) => readCommand(data));
    await this.#replayAll(trail);
    while (this.version < last.sequence) {
      this.log.demand();
      const from = this.version + 1;
      // Each batch begins where the one before ended.
      const records = await source.ask(() => js.batch(source.stream, source.subject, from, BATCH));
      await this.#replayAll(
        records.map(({ sequence, data }) => ({ sequence, record: readCommand(data) })),
      );
      if (records.length === 0) await sleep(LAG_MS);
    }
  }

  /** Waits for a command that a former owner still executes, and records its result before anything else is executed. */
  async #inherit(site: KeySite): Promise<void> {
    const found = await inherit(site, this, site.stopping);
    if (found === undefined || !("record" in found) || !found.recorded) {
      this.#inheritance = found;
      return;
    }
    const state = foldRecorded(this.#contract, this.state, found.record.events);
    await this.append(found.record, state, undefined);
  }

  async #replayAll(records: readonly { sequence: number; record: CommandRecord }[]): Promise<void> {
    for (const { sequence, record } of records) {
      const clear = this.#clear(record);
      this.#replay(sequence, clear instanceof Promise ? await clear : clear);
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

  #replay(sequence: number, { id, events }: CommandRecord): void {
    this.state = foldRecorded(this.#contract, this.state, events);
    this.version = sequence;
    this.#records++;
    this.#remember(id, sequence);
  }

  #remember(id: string, sequence: number): void {
    this.#remembered.delete(id);
    this.#remembered.set(id, sequence);
    if (this.#remembered.size > REMEMBERED) dropOldest(this.#remembered);
  }

  #readSnapshot(data: Uint8Array): Snapshot | undefined {
    try {
      const snapshot = decodePayload(this.#personal?.decrypt(data) ?? data) as Snapshot;
      const state = this.#contract.state.safeParse(snapshot.state);
      if (snapshot.contract !== this.#contract.version || !state.success) return undefined;
      return { ...snapshot, state: state.data, remembered: [...new Map(snapshot.remembered)] };
    } catch (error) {
      const { log } = this.#services.runtime;
      log.warn({ err: error, key: this.key }, "unreadable snapshot ignored");
      return undefined;
    }
  }

  /** False for a snapshot that has outlasted its last record in a power cut. */
  async #isRecorded({ version, remembered }: Snapshot, last: StoredMessage): Promise<boolean> {
    const { js, stream, subject, ask } = this.log.source(this.token);
    const found =
      version >= last.sequence ? last : await ask(() => js.next(stream, subject, version));
    return found?.sequence === version && readCommand(found.data).id === remembered.at(-1)?.[0];
  }

  #restore({ state, version, remembered }: Snapshot): void {
    this.state = state;
    this.version = version;
    this.#hasSnapshot = true;
    for (const [id, sequence] of remembered) this.#remembered.set(id, sequence);
  }

  /** A snapshot only saves time, so commands do not wait for it, and one that fails is taken later. Returns its bytes. */
  #takeSnapshot(): number {
    const { js, runtime } = this.#services;
    this.#records = 0;
    this.#hasSnapshot = true;
    const { version, state } = this;
    const remembered = [...this.#remembered];
    try {
      const snapshot: Snapshot = { contract: this.#contract.version, version, state, remembered };
      const bytes = this.#personal?.encryptValue(snapshot) ?? Buffer.from(encodePayload(snapshot));
      const { least, most, bytesPerRecord } = SNAPSHOT_EVERY;
      this.#snapshotAt = spread(Math.min(most, Math.max(least, bytes.length / bytesPerRecord)));
      js.publish(this.#snapshotSubject, bytes).catch((error: unknown) =>
        logSetback(runtime.log, { err: error, key: this.key }, "no snapshot taken"),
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
