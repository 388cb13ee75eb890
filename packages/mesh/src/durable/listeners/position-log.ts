import { decodePayload, encodePayload } from "@plexus/core";
import { newId } from "../../runtime/runtime.ts";
import { withExpectation } from "../../transport/jetstream/conditions.ts";
import type { Outgoing } from "../../transport/jetstream/jetstream.ts";
import type { TaskServices } from "../tasks/services.ts";
import { Position, type Change } from "./position.ts";

const PAGE = 256;
const HEADER_BYTES = 512; // an upper bound for the subject and headers of an entry
const SLACK_BYTES = 128 * 1024; // a log may exceed twice the size of its snapshot by this much
const KEY_BYTES = 90; // the sizes of a key and of an event in a snapshot
const EVENT_BYTES = 5;
const QUEUE_SHARE = 1 / 16; // the share of a sized queue that a snapshot may take, and the slack too

/**
 * The stored form of a position: a log of changes on one subject of the agent's task stream. Changes and the tasks that they start are
 * stored in one atomic batch, which the broker refuses if the log has changed since it was read. So an event gets exactly one task, even
 * if two hosts dispatch at once, and a task that the log names and the queue lacks has ended.
 */
export class PositionLog {
  readonly #services: TaskServices;
  readonly #subject: string;
  /** The sequence of the log's last entry. */
  #revision = 0;
  #bytes = 0;
  /** When the last entry that `read` has seen was stored. */
  changedAt: number | undefined;

  constructor(services: TaskServices, subject: string) {
    this.#services = services;
    this.#subject = subject;
  }

  /** Reads the position. Returns undefined if the subscription does not exist. */
  async read(): Promise<Position | undefined> {
    const { js, store } = this.#services;
    const entries: Change[][] = [];
    [this.#revision, this.#bytes] = [0, 0];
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
      isWhole = page.length === 0 || (this.#revision >= end && endsBatch(page.at(-1)!));
    }
    return Position.of(entries.flat());
  }

  /** True if another process has written to the log since this one read or wrote it. */
  async hasChanged(): Promise<boolean> {
    const { js, store } = this.#services;
    return (await js.next(store.tasks, this.#subject, this.#revision + 1)) !== undefined;
  }

  /** Stores changes with their tasks, or nothing. Rejects with `CONFLICT` if the log has changed. After any failure, read the log again. */
  async commit(changes: readonly Change[], tasks: readonly Outgoing[] = []): Promise<void> {
    const { js, store } = this.#services;
    const condition = withExpectation({}, { sequence: this.#revision })!;
    const entries = this.#encode(changes).map((data, at) => {
      this.#bytes += data.length + HEADER_BYTES;
      return { subject: this.#subject, data, headers: at === 0 ? condition : {} };
    });
    const all = [...tasks, ...entries];
    const bytes = all.reduce((sum, { data }) => sum + data.length + HEADER_BYTES, 0);
    await store.assertCapacity(0, bytes);
    this.#revision = await (all.length === 1
      ? js.publish(this.#subject, all[0]!.data, { headers: condition })
      : js.publishBatch(newId(), all));
  }

  /** The number of events with new keys that the position may gain, before its log would crowd the tasks out of a sized queue. */
  room(position: Position): number {
    const spare = this.#services.store.capacity * QUEUE_SHARE - snapshotBytes(position);
    return Math.ceil(spare / (KEY_BYTES + EVENT_BYTES));
  }

  /** Replaces a long log by a snapshot. Readers skip the older entries, so a crash before the purge does no harm. */
  async compact(position: Position): Promise<void> {
    const { js, store } = this.#services;
    const slack = Math.min(SLACK_BYTES, store.capacity * QUEUE_SHARE);
    if (this.#bytes < 2 * snapshotBytes(position) + slack) return;
    const replaced = this.#revision;
    this.#bytes = 0;
    await this.commit([...position.snapshot()]);
    await js.purge(store.tasks, this.#subject, replaced);
  }

  /** Stores an operator's change without a condition. The dispatcher's next write then fails, and it reads the log again. */
  async append(change: Change): Promise<void> {
    await this.#services.store.enqueue({
      subject: this.#subject,
      data: this.#encode([change])[0]!,
    });
  }

  async remove(): Promise<void> {
    await this.#services.js.purge(this.#services.store.tasks, this.#subject);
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

function snapshotBytes({ keys, open }: Position): number {
  return keys.size * KEY_BYTES + open * EVENT_BYTES;
}

function endsBatch(entry: { header(name: string): string | undefined }): boolean {
  return !entry.header("Nats-Batch-Id") || Boolean(entry.header("Nats-Batch-Commit"));
}
