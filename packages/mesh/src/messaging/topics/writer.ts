import {
  BatchQueue,
  ChurnSet,
  MeshError,
  STREAM_FULL,
  backoffMs,
  isMeshError,
  ofOperation,
  overloaded,
  toMeshError,
  toTimerMs,
  type Topic,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { BrokerDisk } from "../../transport/streams/broker-disk.ts";
import type { WritePace } from "../../transport/streams/write-pace.ts";
import { headerBytes, type Outgoing } from "../../transport/jetstream/jetstream.ts";
import { newId } from "../../runtime/runtime.ts";
import {
  isTransientWriteError,
  unlessReconnected,
  untilConnected,
  closedError,
} from "../../runtime/retry-until-decided.ts";
import { ReusedIds } from "./reused-ids.ts";
import type { Keeper, Room, TopicServices } from "./services.ts";
import { StatedIds } from "./stated-ids.ts";

/** One event that waits to be stored. */
interface Entry extends Outgoing {
  readonly id: string;
  /** "due" while the id that a publisher has stated is still to be announced. */
  stated: "no" | "due" | "announced";
  deadlineMs: number;
  resolve(sequence: number): void;
  reject(error: MeshError): void;
  settled: boolean;
  /** The last error that kept the event from being stored. */
  failure: MeshError | undefined;
  /** True while a write of the event is in flight. */
  writing: boolean;
  /** True if an earlier write has an unknown outcome, so that the event may already be stored. */
  doubtful: boolean;
  /** True after an unanswered batch. A broker that filled up within it finishes it when it starts. */
  staged?: boolean;
}

export const HEADER_BYTES = 500; // an upper bound for the headers that are added to an event
const MAX_BATCH = 500; // the broker allows 1,000
const MAX_BATCH_BYTES = 1024 * 1024;
const MAX_QUEUED_BYTES = 64 * 1024 * 1024;
const MAX_NUMBERED = 65_536; // the most subjects whose event numbers are tracked; beyond that, numbering restarts
const SWEEP_MS = 50; // the least time between two sweeps, so a timeout may be this late
const INCOMPLETE_BATCH = 10_176;
/** The tries of an event in a full topic. With a role, they span two looks of an admin's keeper. */
const ROOM_TRIES = 20;
const BACKOFF = { firstMs: 50, maxMs: 1_000 };

/**
 * Stores the events that this process publishes on one durable topic. One write is in flight at a time, and events that are published
 * meanwhile form the next batch, which the broker stores without gaps. Events are therefore stored in publication order, even across
 * retries.
 */
export class TopicWriter {
  readonly #services: TopicServices;
  readonly #keeper: Keeper;
  readonly topic: Topic;
  readonly reusedIds: ReusedIds;
  readonly #statedIds: StatedIds;
  readonly #numbers = new Map<string, number>();
  readonly #queue = new BatchQueue<Entry>((waiting) => this.#persist(this.#nextBatch(waiting)), {
    defer: true,
  });
  #bytes = 0;
  /** All events that are neither stored nor failed, in publication order. */
  readonly #unsettled = new ChurnSet<Entry>();
  #sweeping: NodeJS.Timeout | undefined;
  #sweepAtMs = Infinity;

  /** @param topic the contract from which the stream is created, if several have the same name */
  constructor(services: TopicServices, topic: Topic, keeper: Keeper) {
    this.#services = services;
    this.#keeper = keeper;
    this.topic = topic;
    this.reusedIds = new ReusedIds(services, topic);
    this.#statedIds = new StatedIds(services, topic, this.reusedIds);
  }

  /** Checks that an event can be queued. Throws `MESSAGE_TOO_LARGE`, `OVERLOADED`, or `NOT_CONNECTED` after closing. */
  assertCapacity(message: Outgoing): void {
    if (this.#services.closed) throw closedError();
    this.assertSize(message);
    if (this.#bytes + message.data.length <= MAX_QUEUED_BYTES) return;
    throw overloaded(
      `Topic ${this.topic.name}: ${this.#bytes} bytes wait to be stored. Await each publish, so that it can slow you down.`,
    );
  }

  /** Throws `MESSAGE_TOO_LARGE` unless the event fits into a message with some bytes to spare. */
  assertSize({ data, headers }: Outgoing, spareBytes = 0): void {
    const { maxPayload } = this.#services.runtime.link;
    if (data.length + headerBytes(headers) + HEADER_BYTES + spareBytes <= maxPayload) return;
    throw new MeshError(
      "MESSAGE_TOO_LARGE",
      `Topic ${this.topic.name}: ${data.length} bytes do not fit the broker's limit of ${maxPayload}. Send a reference, or raise max_payload.`,
    );
  }

  /** The number of a subject's next event, from which live subscribers detect missed events. */
  nextNumber(subject: string): number {
    return (this.#numbers.get(subject) ?? 0) + 1;
  }

  /**
   * Queues an event, and resolves with its sequence or that of a later event in its batch. Resolves
   * with 0 for the repeat of an id that the publisher has stated.
   */
  add(
    { subject, data, headers: given }: Outgoing,
    id: string,
    deadlineMs: number,
    isStated: boolean,
  ): Promise<number> {
    if (this.#numbers.size > MAX_NUMBERED) this.#numbers.clear();
    this.#numbers.set(subject, this.nextNumber(subject));
    return new Promise((resolve, reject) => {
      const entry: Entry = {
        id,
        stated: isStated ? "due" : "no",
        subject,
        data,
        headers: { ...given, "Nats-Msg-Id": id },
        deadlineMs,
        resolve,
        reject,
        settled: false,
        failure: undefined,
        writing: false,
        doubtful: false,
      };
      this.#queue.add(entry);
      this.#unsettled.add(entry);
      this.#bytes += data.length;
      this.#sweepBy(deadlineMs);
    });
  }

  /** Resolves when no event is waiting to be stored. */
  async settled(): Promise<void> {
    await this.#queue.settled();
    await this.#statedIds.settled();
  }

  close(): void {
    clearTimeout(this.#sweeping);
    for (const entry of this.#unsettled) this.#settle(entry, closedError());
  }

  #nextBatch(waiting: Entry[]): Entry[] {
    const most = Math.min(MAX_BATCH, this.#services.js.mostInBatch);
    let bytes = 0;
    let count = 0;
    for (const { data } of waiting) {
      bytes += data.length;
      if (count > 0 && (count >= most || bytes > MAX_BATCH_BYTES)) break;
      count++;
    }
    return waiting.splice(0, count);
  }

  /** Returns when each of these events is stored, refused, or out of time. */
  async #persist(batch: readonly Entry[]): Promise<void> {
    let singly = this.topic.stream !== undefined; // an existing stream may allow no batches
    for (let attempt = 1; ; attempt++) {
      let left = batch.filter((entry) => !entry.settled);
      if (left.length === 0) return;
      try {
        await this.#open();
        if (left.some(({ stated }) => stated === "due")) left = await this.#withoutRepeats(left);
      } catch (error) {
        if (!isTransientWriteError(error))
          for (const entry of left) this.#settle(entry, toMeshError(error));
        else await this.#failed(left, error, backoffMs(BACKOFF, attempt));
        continue;
      }
      // The stream's deduplication window may be shorter than was assumed before it was open.
      const windowEndMs = nowMs() + this.#services.store.dedupeMs(this.topic);
      for (const entry of left) {
        entry.writing = true;
        entry.deadlineMs = Math.min(entry.deadlineMs, windowEndMs);
        this.#sweepBy(entry.deadlineMs);
      }
      try {
        if (singly) await this.#storeSingly(left);
        else await this.#storeTogether(left);
      } catch (error) {
        const { mostInBatch } = this.#services.js;
        if (!singly && left.length > mostInBatch) return this.#persistInParts(left, mostInBatch);
        // The broker refuses a batch as a whole, usually because part of it is already stored. Then store the events one by one.
        if (!isTransientWriteError(error)) singly = true;
        else await this.#failed(left, error, backoffMs(BACKOFF, attempt));
        // A stream drops an event above its max_msg_size, so that batch would never be complete.
        if (attempt > 1 && toMeshError(error).details === INCOMPLETE_BATCH) singly = true;
      }
    }
  }

  async #persistInParts(entries: readonly Entry[], most: number): Promise<void> {
    for (let i = 0; i < entries.length; i += most) {
      // Store the smaller batches of events one at a time, in publication order.
      await this.#persist(entries.slice(i, i + most));
    }
  }

  /** Opens the stream. Fails at once without a connection, because the request would only time out. */
  async #open(): Promise<void> {
    const { runtime, store } = this.#services;
    if (runtime.link.connected) await unlessReconnected(runtime, store.open(this.topic));
    else throw new MeshError("NOT_CONNECTED", "there is no broker.");
    store.assertWritable(this.topic);
  }

  /** Announces the stated ids, and returns the events that are still to be stored. */
  async #withoutRepeats(entries: readonly Entry[]): Promise<Entry[]> {
    const due = entries.filter(({ stated }) => stated === "due");
    const repeats = await unlessReconnected(this.#services.runtime, this.#statedIds.announce(due));
    for (const [i, entry] of due.entries()) {
      if (repeats[i]) this.#settle(entry, 0);
      else entry.stated = "announced";
    }
    return entries.filter((entry) => !entry.settled);
  }

  /** Stores events in an ordered write, or in an atomic batch if sharing a flush is quicker. */
  async #storeTogether(entries: readonly Entry[]): Promise<void> {
    const { store, runtime } = this.#services;
    if (entries.length < 2) return this.#storeSingly(entries);
    if (!store.prefersOrdered(this.topic, false)) return this.#storeAtomically(entries);
    const disk = BrokerDisk.of(runtime.link);
    if (disk === undefined) return this.#storeInOrder(entries);
    const pace = disk.paceOf(this.topic.name);
    const { length } = entries;
    const areSlow = disk.pace.surelyPays(length) || (pace.pays(length) && disk.pace.pays(length));
    if (store.prefersOrdered(this.topic, areSlow)) return this.#storeInOrder(entries, pace);
    const probed = pace.takeProbe(nowMs());
    if (probed > 0) {
      await this.#storeInOrder(entries.slice(0, probed), pace);
      return this.#storeTogether(entries.filter((entry) => !entry.settled));
    }
    try {
      if (await disk.hasRoom()) return await this.#storeAtomically(entries);
    } catch (error) {
      if (isMeshError(error, "TIMEOUT")) for (const entry of entries) entry.staged = true;
      // One duplicate makes the broker refuse a batch, whereas an ordered write skips it.
      if (isTransientWriteError(error)) throw error;
    }
    return this.#storeInOrder(entries, pace);
  }

  async #storeAtomically(entries: readonly Entry[]): Promise<void> {
    const last = await this.#services.js.publishBatch(newId(), entries);
    for (const entry of entries) this.#settle(entry, last);
  }

  /** A process that only publishes may not read the broker's timestamps, so it times its writes. */
  async #storeInOrder(entries: readonly Entry[], pace?: WritePace): Promise<void> {
    const sentMs = nowMs();
    const last = await this.#services.js.publishInOrder(newId(), entries);
    if (last === false) {
      for (const entry of entries) entry.doubtful = true;
      return this.#storeSingly(entries);
    }
    pace?.confirmed(entries.length, nowMs() - sentMs);
    for (const entry of entries) this.#settle(entry, last);
  }

  /** Stores events one by one. A transient error is thrown for a retry, and any other error rejects only its event. */
  async #storeSingly(entries: readonly Entry[]): Promise<void> {
    let room: Room = { isFull: false }; // a topic that stays full refuses the others at once
    for (const entry of entries) {
      for (let tries = 1; !entry.settled; tries++) {
        const refusal = await this.#store(entry);
        if (refusal === undefined) break;
        if (refusal.details !== STREAM_FULL || this.topic.stream !== undefined) {
          this.#refuse(entry, refusal);
          break;
        }
        entry.failure = this.#full(refusal);
        entry.writing = false;
        if (tries === ROOM_TRIES) room = { isFull: true };
        if (!room.isFull) room = await this.#makeRoom(entry);
        if (room.isFull) this.#refuse(entry, this.#full(refusal, room.heldBy));
      }
    }
  }

  /** Stores one event. Throws a transient error, and returns any other. */
  async #store(entry: Entry): Promise<MeshError | undefined> {
    const { id, subject, data, headers } = entry;
    const onDuplicate = (first: number) => void this.reusedIds.dropped(id, subject, first);
    entry.writing = true;
    try {
      this.#settle(entry, await this.#services.js.publish(subject, data, { headers, onDuplicate }));
      return undefined;
    } catch (error) {
      if (isTransientWriteError(error)) throw error;
      return toMeshError(error);
    }
  }

  #makeRoom({ subject, data, headers }: Entry): Promise<Room> {
    const bytes = subject.length + data.length + headerBytes(headers) + HEADER_BYTES;
    return this.#keeper.makeRoom(this.#services.store.stream(this.topic.name), bytes);
  }

  #full(cause: MeshError, heldBy?: string): MeshError {
    const { name } = this.topic;
    const why = heldBy ? `Its oldest event is kept for ${heldBy}` : "It deletes no unhandled event";
    const text = `Topic ${name} is full, and has refused the event. ${why}: see plexus topic lag '${name}'. Let its subscribers catch up, remove one that is gone, or raise durable.maxBytes (the stream's max_bytes).`;
    return new MeshError("LIMIT_EXCEEDED", text, { cause, details: STREAM_FULL });
  }

  #refuse(entry: Entry, refusal: MeshError): void {
    entry.failure = refusal;
    this.#settle(entry, entry.staged ? this.#outOfTime(entry) : refusal);
  }

  /** Records a transient failure, and waits before the next attempt. */
  async #failed(entries: readonly Entry[], error: MeshError, pause: number): Promise<void> {
    for (const entry of entries) {
      entry.failure = error;
      entry.writing = false;
      entry.doubtful ||= error.code === "TIMEOUT";
    }
    // The connection is up but no stream accepted the write. The broker may have lost the stream, so open it again.
    if (this.#services.runtime.link.connected && error.code === "NOT_CONNECTED") {
      this.#services.store.forget(this.topic.name);
    }
    await untilConnected(this.#services.runtime, pause);
    const { refusal } = this.#services.runtime.link;
    if (refusal) for (const entry of entries) if (!entry.doubtful) this.#settle(entry, refusal);
  }

  /** Sets the timer for the earliest deadline. A periodic timer would wake the process in vain. */
  #sweepBy(deadlineMs: number): void {
    if (deadlineMs >= this.#sweepAtMs) return;
    this.#sweepAtMs = deadlineMs;
    clearTimeout(this.#sweeping);
    const inMs = toTimerMs(Math.max(SWEEP_MS, deadlineMs - nowMs()));
    this.#sweeping = setTimeout(() => this.#sweep(), inMs).unref();
  }

  #sweep(): void {
    const now = nowMs();
    this.#sweepAtMs = Infinity;
    for (const entry of this.#unsettled) {
      if (entry.deadlineMs <= now) this.#settle(entry, this.#outOfTime(entry));
      else this.#sweepBy(entry.deadlineMs);
    }
  }

  #outOfTime({ failure, writing, doubtful, staged }: Entry): MeshError {
    const what = `Topic ${this.topic.name}: not confirmed in time`;
    const options = { cause: failure, details: { broker: true } };
    if (writing || doubtful || staged) {
      return new MeshError("TIMEOUT", `${what}, it may or may not be stored.`, options);
    }
    if (failure === undefined) {
      return new MeshError(
        "TIMEOUT",
        `${what}, it waited for earlier events and is not stored.`,
        options,
      );
    }
    return ofOperation(
      new MeshError(failure.code, `${what}: ${failure.message}`, { cause: failure }),
    );
  }

  #settle(entry: Entry, outcome: number | MeshError): void {
    if (entry.settled) return;
    entry.settled = true;
    this.#unsettled.delete(entry);
    this.#bytes -= entry.data.length;
    if (typeof outcome !== "number") return entry.reject(outcome);
    if (entry.stated === "announced") this.#statedIds.confirm(entry);
    entry.resolve(outcome);
  }
}
