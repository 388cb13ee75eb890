import { decodePayload, encodePayload, isMeshError } from "@plexus/core";
import { ignoring } from "../../base/expected-errors.ts";
import { newId } from "../../runtime/runtime.ts";
import { withExpectation } from "../../transport/jetstream/conditions.ts";
import type { Outgoing } from "../../transport/jetstream/jetstream.ts";
import { BrokerDisk } from "../../transport/streams/broker-disk.ts";
import { LONE } from "../tasks/message.ts";
import { UNCONFIRMED, receiptSubject } from "../tasks/receipts.ts";
import type { TaskServices } from "../tasks/services.ts";
import { Position, type Change, type Progress, type Skip } from "./position.ts";
import { confirm, unconfirmedTasks } from "./unconfirmed-tasks.ts";

/** The header with the facts from which the ids of a listener's tasks follow. */
const NAMING = "Plexus-Naming";
export type Naming = Pick<Progress, "epoch" | "stream" | "subject">;

const PAGE = 256;
const HEADER_BYTES = 512; // an upper bound for the subject and headers of an entry
const SLACK_BYTES = 128 * 1024; // a log may exceed twice the size of its snapshot by this much
const KEY_BYTES = 90; // the sizes of a key and of an event in a snapshot
const EVENT_BYTES = 5;
const DROPPED_BYTES = 256 * 1024; // the most that a snapshot keeps of dropped events
const DROPPED_SHARE = 1 / 128; // the same limit, as a share of a sized queue
const QUEUE_SHARE = 1 / 16; // the share of a sized queue that a snapshot may take, and the slack too

/**
 * The stored form of a position: a log of changes on one subject of the agent's task stream. Changes and the tasks that they start are
 * stored in one atomic batch, which the broker refuses if the log has changed since it was read. So an event gets exactly one task, even
 * if two hosts dispatch at once, and a task that the log names and the queue lacks has ended. A lone task follows its entry
 * instead, and that rule holds for it once it is confirmed (`unconfirmed-tasks.ts`).
 */
export class PositionLog {
  readonly #services: TaskServices;
  readonly #subject: string;
  #revision = 0;
  #bytes = 0;
  /** Undefined if the listener was rewound or renamed, so that a reader needs the whole log. */
  #naming: string | undefined;
  /** The requests to skip after the last entry, which name the unconfirmed tasks. */
  #skips: readonly Skip[] = [];
  /** When the last entry that `read` has seen was stored. */
  changedAt: number | undefined;
  /** The listener that has written the last entry as a copy of its own, if any. */
  copyOf: string | undefined;
  /** The log of a replaced listener, which gets a copy of each change, and the name of this one. */
  #copy: { readonly log: PositionLog; readonly name: string } | undefined;

  constructor(services: TaskServices, subject: string) {
    this.#services = services;
    this.#subject = subject;
  }

  /** The sequence of the log's last entry. */
  get revision(): number {
    return this.#revision;
  }

  /** Reads the position. Returns undefined if the subscription does not exist. */
  async read(): Promise<Position | undefined> {
    const position = await this.#read();
    // For a role that may not read results, the event counts as waiting until its task is confirmed.
    if (position) await settle(position, (id) => this.#find(id).catch(ignoring("UNAUTHORIZED")));
    return position;
  }

  /** Like {@link read}, for a process that will dispatch. It stores which of the unconfirmed tasks exist. */
  async takeOver(): Promise<Position | undefined> {
    const position = await this.#read();
    if (position === undefined) return undefined;
    // After this entry, the broker refuses a task that is still on its way.
    if (unconfirmedTasks(position).size > 0) await this.commit([]);
    const changes = await settle(position, (id) => this.#find(id));
    if (changes.length > 0) await this.commit(changes);
    return position;
  }

  /** Finds a record of an unconfirmed task. Its receipt is stored before it leaves the queue, so that is read last. */
  async #find(id: string): Promise<object | undefined> {
    const { js, store } = this.#services;
    return (await store.find(id)) ?? js.last(store.tasks, receiptSubject(this.#subject, id));
  }

  async #read(): Promise<Position | undefined> {
    const { js, store } = this.#services;
    const entries: Change[][] = [];
    [this.#revision, this.#bytes] = [0, 0];
    this.#copy = undefined;
    // Stop at today's end, because a busy dispatcher appends as fast as this process reads.
    const end = (await js.last(store.tasks, this.#subject))?.sequence ?? 0;
    for (let isWhole = end === 0; !isWhole;) {
      const page = await js.page(store.tasks, this.#subject, this.#revision + 1, PAGE);
      for (const one of page) {
        entries.push(decodePayload(one.data) as Change[]);
        this.#revision = one.sequence;
        this.#bytes += one.data.length + HEADER_BYTES;
        this.changedAt = one.storedAt;
      }
      isWhole =
        page.length === 0 || (this.#revision >= end && endsBatch(page.at(-1)!, entries.at(-1)!));
    }
    const last = entries.at(-1)?.at(-1);
    this.copyOf = last?.[0] === "copy" ? last[1] : undefined;
    const changes = entries.flat();
    this.#follow(changes);
    return Position.of(changes);
  }

  /** Reads only the last entry. Returns undefined if that does not say how tasks are named. */
  async naming(): Promise<Naming | undefined> {
    const { js, store } = this.#services;
    const header = (await js.last(store.tasks, this.#subject))?.header(NAMING);
    return header ? (JSON.parse(header) as Naming) : undefined;
  }

  #follow(changes: readonly Change[]): void {
    for (const [kind, progress] of changes) {
      if (kind === "skip") this.#skips = [...this.#skips, progress];
      if (kind === "progress") this.#skips = progress.skips ?? this.#skips;
      if (kind === "begin") {
        this.#skips = progress.skips ?? [];
        const { epoch, stream, subject, rewound, renamedFrom } = progress;
        this.#naming =
          (rewound ?? renamedFrom) ? undefined : JSON.stringify({ epoch, stream, subject });
      } else if (kind === "rewind" || kind === "copy") this.#naming = undefined;
      else if (kind === "progress" && (progress.subject ?? progress.renamedFrom))
        this.#naming = undefined;
    }
  }

  /** Stores all later changes in another log of the same stream too, and only if neither log has changed since it was read. */
  copyTo(log: PositionLog, name: string): void {
    this.#copy = { log, name };
  }

  /** True if {@link hasChanged} looks at this subject. */
  covers(subject: string): boolean {
    return subject === this.#subject || this.#copy?.log.covers(subject) === true;
  }

  /** True if another process has written to the log since this one read or wrote it. */
  async hasChanged(): Promise<boolean> {
    const { js, store } = this.#services;
    if (await this.#copy?.log.hasChanged()) return true;
    return (await js.next(store.tasks, this.#subject, this.#revision + 1)) !== undefined;
  }

  /** Stores changes with their tasks, or nothing. Rejects with `CONFLICT` if the log has changed. After any failure, read the log again. */
  async commit(changes: readonly Change[], tasks: readonly Outgoing[] = []): Promise<void> {
    const { js, store } = this.#services;
    const copy = this.#copy;
    const entries = this.#entries(changes);
    this.#bytes += bytesOf(entries);
    const copies = copy ? copy.log.#entries([...changes, ["copy", copy.name]]) : [];
    const all = [...tasks, ...copies, ...entries];
    await store.assertCapacity(0, bytesOf(all));
    this.#revision = await (all.length === 1
      ? js.publish(this.#subject, all[0]!.data, { headers: all[0]!.headers })
      : js.publishBatch(newId(), all));
    if (copy) copy.log.#revision = this.#revision - entries.length; // a batch has consecutive sequences
  }

  /** True if it is both quicker and safe to store tasks with {@link commitSingly}. */
  get takesSingleTasks(): boolean {
    return !this.#copy && BrokerDisk.ofSingle(this.#services.runtime.link) !== undefined;
  }

  /** Stores changes that mark tasks as unconfirmed, and then those tasks. Rejects like {@link commit}, but may have stored the changes. */
  async commitSingly(changes: readonly Change[], tasks: readonly Outgoing[]): Promise<void> {
    const { js, store } = this.#services;
    await store.assertCapacity(0, bytesOf(tasks));
    await this.commit(changes);
    const expect = { sequence: this.#revision, subject: this.#subject };
    const topic = this.#subject.split(".").at(-1)!;
    const write = ({ subject, data, headers }: Outgoing) =>
      js.publish(subject, data, { headers: { ...headers, [LONE]: topic }, expect });
    await Promise.all(tasks.map(write));
  }

  #entries(changes: readonly Change[]): Outgoing[] {
    this.#follow(changes);
    const naming =
      this.#naming && this.#naming.length < HEADER_BYTES / 2 ? { [NAMING]: this.#naming } : {};
    const condition = withExpectation(naming, { sequence: this.#revision })!;
    const ids = JSON.stringify(this.#skips.flatMap(({ unconfirmed }) => unconfirmed ?? []));
    return this.#encode(changes).map((data, at, { length }) => ({
      subject: this.#subject,
      data,
      headers: { ...(at === 0 && condition), ...(at === length - 1 && { [UNCONFIRMED]: ids }) },
    }));
  }

  /** The number of events with new keys that the position may gain, before its log would crowd the tasks out of a sized queue. */
  room(position: Position): number {
    const spare = this.#services.store.capacity * QUEUE_SHARE - snapshotBytes(position);
    return Math.ceil(spare / (KEY_BYTES + EVENT_BYTES));
  }

  /** Replaces a long log by a snapshot. Readers skip the older entries, so a crash before the purge does no harm. */
  async compact(position: Position): Promise<void> {
    const { store } = this.#services;
    const slack = Math.min(SLACK_BYTES, store.capacity * QUEUE_SHARE);
    const dropped = Math.min(position.dropped.bytes, this.#maxDroppedBytes);
    if (this.#bytes < 2 * (snapshotBytes(position) + dropped) + slack) return;
    await this.replace(position);
  }

  get #maxDroppedBytes(): number {
    return Math.min(DROPPED_BYTES, this.#services.store.capacity * DROPPED_SHARE);
  }

  /** Stores a snapshot, and deletes the entries before it with their receipts. */
  async replace(position: Position): Promise<void> {
    const logs = this.#copy ? [this, this.#copy.log] : [this];
    const replaced = logs.map((log) => [log.#subject, log.#revision] as const);
    this.#bytes = 0;
    position.dropped.trim(this.#maxDroppedBytes);
    await this.commit([...position.snapshot()]);
    for (const [subject, upTo] of replaced) if (upTo > 0) await this.#purge(subject, upTo);
  }

  async #purge(subject: string, upTo?: number): Promise<void> {
    const { js, store } = this.#services;
    for (const one of [subject, receiptSubject(subject, "*")])
      await js.purge(store.tasks, one, upTo);
  }

  /** Stores an operator's change without a condition. The dispatcher's next write then fails, and it reads the log again. */
  async append(change: Change): Promise<void> {
    await this.#services.store.enqueue({
      subject: this.#subject,
      data: this.#encode([change])[0]!,
    });
  }

  async remove(): Promise<void> {
    await this.#purge(this.#subject);
  }

  /** Encodes changes as entries that each fit into a message. */
  #encode(changes: readonly Change[]): Uint8Array[] {
    const data = encodePayload(changes);
    const fits = data.length + HEADER_BYTES <= this.#services.runtime.link.maxPayload;
    if (fits || changes.length === 1) return [Buffer.from(data)]; // copy, because the encoder reuses its buffer
    const half = changes.length >> 1;
    return [...this.#encode(changes.slice(0, half)), ...this.#encode(changes.slice(half))];
  }
}

/** Confirms the unconfirmed tasks of which `find` gives any record, and lets the events of the others wait. */
async function settle(position: Position, find: (id: string) => Promise<object | undefined>) {
  const missing = new Set<number>();
  for (const [key, id] of unconfirmedTasks(position)) {
    try {
      if ((await find(id)) === undefined) missing.add(key);
    } catch (error) {
      if (!isMeshError(error, "UNTRUSTED")) throw error; // a record that cannot be opened exists
    }
  }
  return confirm(position, missing);
}

function bytesOf(messages: readonly Outgoing[]): number {
  return messages.reduce((sum, { data }) => sum + data.length + HEADER_BYTES, 0);
}

function snapshotBytes({ keys, open }: Position): number {
  return keys.size * KEY_BYTES + open * EVENT_BYTES;
}

function endsBatch(
  entry: { header(name: string): string | undefined },
  changes: Change[],
): boolean {
  if (changes.at(-1)?.[0] === "copy") return true;
  return !entry.header("Nats-Batch-Id") || Boolean(entry.header("Nats-Batch-Commit"));
}
