import { Fifo, Semaphore, onAbort, type MeshError } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { HandledRanges } from "../../messaging/topics/handled-ranges.ts";
import { isExpiryMarker } from "../../messaging/topics/read-stored.ts";
import { newId } from "../../runtime/runtime.ts";
import { StreamCursor } from "../../runtime/stream-cursor.ts";
import { ticker } from "../../transport/connection/ticker.ts";
import type { Delivery } from "../../transport/pulling/delivery.ts";
import { HistoryEvidence } from "../../transport/jetstream/history-evidence.ts";
import type { Outgoing } from "../../transport/jetstream/jetstream.ts";
import { sharedInfo } from "../../transport/jetstream/shared-info.ts";
import { announceQueued } from "../tasks/open-lane.ts";
import { EventReader } from "./event-reader.ts";
import { EventTasks, type Group } from "./event-tasks.ts";
import { Groups } from "./groups.ts";
import type { PositionLog } from "./position-log.ts";
import { PositionWatch } from "./position-watch.ts";
import {
  MAX_ADDED,
  deletedInMiddle,
  deletedUnread,
  isSelected,
  type Change,
  type Position,
} from "./position.ts";
import { Retries } from "./retries.ts";
import type { ListenerSubscription } from "./subscription.ts";
import { TaskDriver } from "./task-driver.ts";
import type { Step } from "./task-machine.ts";
import { confirm, mayBeUnconfirmed, unconfirm } from "./unconfirmed-tasks.ts";
import { taskId } from "../../transport/tasks/task-lane.ts";

/** The limits at which a dispatcher stops reading, and leaves further events in the topic. Parked, postponed and quiet keys are not active. */
const MOST = { activeKeys: 10_000, keys: 100_000, events: 1_000_000 };
const MAX_BATCH = 256;
const MAX_BATCH_BYTES = 2 * 1024 * 1024;
const MAX_SINGLY = 3; // with their entry, so many tasks take the four flushes of one batch
const TASK_BYTES = 1_024; // an upper bound for what a task adds to its event
const COMMITS_AT_ONCE = 8;
const commitSlots = new WeakMap<ListenerSubscription["tasks"], Semaphore>();
const LINGER_MS = 20;
const MAY_LINGER = new Set<Change[0]>(["add", "end", "progress"]);
const TICK_MS = 1_000;
const onTick = ticker(TICK_MS);

/** The new tasks of one step, by their keys. */
type Batch = ReadonlyMap<number, Outgoing>;
const NO_TASKS: Batch = new Map();

/**
 * Turns a topic's events into tasks, one for each key at a time. Of a waiting event it keeps only the sequence, so the topic stays the
 * backlog. It changes its position in memory first, and ends if it cannot store the changes. A new dispatcher then reads the stored ones.
 */
export class Dispatcher {
  readonly #subscription: ListenerSubscription;
  readonly #log: PositionLog;
  readonly #position: Position;
  readonly #tasks: EventTasks;
  readonly #driver: TaskDriver;
  readonly #cursor: StreamCursor;
  readonly #reader: EventReader;
  readonly #groups: Groups;
  readonly #handled: HandledRanges | undefined;
  /** The cursor's deliveries that the position does not list yet. */
  readonly #unread = new Fifo<Delivery>();
  #changes: Change[] = [];
  /** The number of changes at the start that only confirm stored tasks. */
  #confirming = 0;
  /** Events up to this sequence may have results that a restore or a power cut has left ahead of the position. */
  #recheckUpTo = 0;
  #failure: MeshError | undefined;
  #woken = Promise.withResolvers<void>();
  #isTickDue = true;
  #quietTimer: NodeJS.Timeout | undefined;
  #committedMs = -Infinity;
  #lingering: NodeJS.Timeout | undefined;
  #hasWarned = false;

  constructor(subscription: ListenerSubscription, log: PositionLog, position: Position) {
    const { topics, on } = subscription;
    const { stream, subject, read, epoch, handledLater } = position.progress;
    if (handledLater?.epoch === epoch) this.#handled = HandledRanges.decode(handledLater.ranges);
    this.#subscription = subscription;
    this.#log = log;
    this.#position = position;
    const reader = (this.#reader = new EventReader(subscription));
    this.#tasks = new EventTasks(subscription, reader);
    this.#groups = new Groups(subscription, reader);
    const retries = new Retries(subscription, reader);
    this.#driver = new TaskDriver(subscription, position, retries, () => this.#woken.resolve());
    const source = { stream, subject, open: () => topics.store.open(on.topic) };
    const events = {
      take: (delivery: Delivery) => {
        this.#unread.push(delivery);
        this.#woken.resolve();
      },
      rewound: (kept: number) => (reader.lostAfter = Math.min(kept, reader.lostAfter ?? kept)),
      failed: (error: MeshError) => (this.#failure = error),
    };
    this.#cursor = new StreamCursor(topics, source, { sequence: read + 1 }, events, 2 * MAX_ADDED);
  }

  /**
   * Dispatches until the signal fires, or until the position must be read again. Rejects if a request to the broker fails.
   * @param progressed is called after each stored step
   */
  async run(signal: AbortSignal, progressed: () => void): Promise<void> {
    const ignore = onAbort(signal, () => this.#woken.resolve());
    const watch = PositionWatch.of(this.#subscription.tasks);
    const stopTicks = onTick(this.#subscription.tasks.runtime.link, () => {
      this.#isTickDue = true;
      this.#woken.resolve();
    });
    try {
      const { read, readAt, gapsAfter } = this.#position.progress;
      this.#recheckUpTo = (await this.#topicInfo()).state.last_seq;
      if (this.#subscription.on.topic.stream !== undefined && gapsAfter === undefined)
        this.#apply(["progress", { gapsAfter: this.#recheckUpTo }]);
      await this.#cursor.open(readAt > 0 ? { sequence: read, storedAt: readAt } : undefined);
      for (const change of this.#position.skipping()) this.#apply(change);
      while (!signal.aborted) {
        this.#woken = Promise.withResolvers();
        if (this.#failure) throw this.#failure;
        const known = this.#changes.length;
        if (this.#isTickDue && (await watch.hasChanged(this.#log))) return;
        if (this.#isTickDue) await this.#tick();
        const step = this.#driver.step();
        for (const change of step.changes) this.#changes.push(change);
        await this.#read();
        const tasks = this.#driver.machine.mayStart ? await this.#start() : NO_TASKS;
        // Drop this step if the topic has lost its end, because the step may have mixed lost and new events of the same sequences.
        const { lostAfter } = this.#reader;
        if (lostAfter !== undefined)
          return await this.#log.commit([["rewind", lostAfter, newId(), "lost"]]);
        const isIdle = this.#changes.length === known;
        if (this.#mustCommit(step)) {
          await this.#commit(tasks, signal);
          progressed();
        }
        await this.#driver.carryOut(step);
        if (isIdle) await this.#woken.promise;
      }
      if (this.#changes.length > 0) await this.#log.commit(this.#changes);
    } finally {
      ignore();
      stopTicks();
      watch.remove(this.#log);
      clearTimeout(this.#quietTimer);
      this.#tasks.close();
      this.#driver.close();
      void this.#cursor.end(); // a cluster does not confirm the deletion during an election
    }
  }

  /**
   * False if the changes can go with the next task. A successor finds read and ended events again,
   * so those wait briefly, and a busy listener writes to the queue once for an event.
   */
  #mustCommit({ moves }: Step): boolean {
    if (this.#changes.length === 0) return false;
    if (moves.length > 0) return true; // a move may remove a task, which must be confirmed first
    const leftMs = this.#committedMs + LINGER_MS - nowMs();
    if (leftMs <= 0 || this.#changes.length >= MAX_BATCH) return true;
    if (this.#changes.slice(this.#confirming).some(([kind]) => !MAY_LINGER.has(kind))) return true;
    clearTimeout(this.#lingering);
    this.#lingering = setTimeout(() => this.#woken.resolve(), Math.ceil(leftMs)).unref();
    return false;
  }

  /**
   * Stores a step, in turns with this process's other dispatchers on the stream. One event may wake
   * hundreds of them, whose batches would otherwise queue at the broker until they time out.
   */
  async #commit(batch: Batch, signal: AbortSignal): Promise<void> {
    const { tasks } = this.#subscription;
    const slots = commitSlots.getOrInsertComputed(tasks, () => new Semaphore(COMMITS_AT_ONCE));
    await slots.acquire(signal);
    const after = this.#log.revision;
    await this.#store(batch).finally(() => slots.release());
    // A lone task lies behind its entry, so no purge reaches it before the next entry confirms it.
    this.#driver.stored(Array.from(batch.values(), taskId), after, this.#log.revision);
    this.#committedMs = nowMs();
    clearTimeout(this.#lingering);
    for (const { subject } of batch.values()) announceQueued(tasks, subject);
    // A snapshot must not contain changes that are stored again after it, so confirm last.
    await this.#log.compact(this.#position);
    this.#changes = confirm(this.#position);
    this.#confirming = this.#changes.length;
  }

  async #store(batch: Batch): Promise<void> {
    const tasks = [...batch.values()];
    if (!this.#goesSingly(batch)) return this.#log.commit(this.#changes, tasks);
    for (const key of batch.keys())
      for (const change of unconfirm(this.#position, key)) this.#apply(change);
    return this.#log.commitSingly(this.#changes, tasks);
  }

  #goesSingly(batch: Batch): boolean {
    if (batch.size === 0 || batch.size > MAX_SINGLY || this.#groups.quiet) return false;
    const position = this.#position;
    // An event of a former dispatcher goes in a batch, so a task that is always refused adds no entries.
    const isNew = (key: number) => position.keys.get(key)!.events[0]! > this.#recheckUpTo;
    if (![...batch.keys()].every((key) => isNew(key) && mayBeUnconfirmed(position, key)))
      return false;
    return this.#log.takesSingleTasks;
  }

  #apply(change: Change): void {
    this.#position.apply(change);
    this.#changes.push(change);
  }

  /** Sweeps for missed results, and passes over the messages that the cursor will never deliver. */
  async #tick(): Promise<void> {
    const { topics } = this.#subscription;
    const { stream, subject, read } = this.#position.progress;
    this.#isTickDue = false;
    this.#driver.tick();
    if (this.#unread.size > 0) return;
    const info = await sharedInfo(topics.js, stream);
    const { state } = info;
    if (state.last_seq <= read) return;
    const evidence = new HistoryEvidence(topics.js, stream);
    if (await evidence.first(subject, { sequence: read + 1 })) return;
    if (topics.runtime.link.clustered) await evidence.assertMajority();
    if (this.#unread.size > 0) return;
    this.#expire(deletedUnread(this.#position.progress, info));
    this.#expire(deletedInMiddle(this.#position.progress, info, state.last_seq + 1));
    const readAt = Math.max(0, Date.parse(state.last_ts));
    this.#apply(["progress", { read: state.last_seq, readAt }]);
  }

  /** Lists the delivered events under their keys, as far as the limits allow. */
  async #read(): Promise<void> {
    const { read: before, filtered } = this.#position.progress;
    const added = new Map<number, number[]>();
    const skipped = new Map<number, number[]>();
    let [read, readAt] = [before, 0];
    let info;
    for (let room = Math.min(MAX_ADDED, this.#room()); room > 0 && this.#unread.size > 0; room--) {
      const event = this.#unread.shift()!;
      const { sequence } = event;
      this.#cursor.release(event);
      if (sequence <= read) continue;
      if (sequence > read + 1) {
        info ??= await this.#topicInfo();
        this.#expire(deletedUnread({ read, filtered }, info, sequence));
        this.#expire(deletedInMiddle({ ...this.#position.progress, read }, info, sequence));
      }
      [read, readAt] = [sequence, event.storedAt];
      if (isExpiryMarker(event)) continue;
      if (!isSelected(this.#position.progress, event) || this.#handled?.has(sequence)) continue;
      const decoded = this.#reader.decode(event);
      const key = this.#reader.keyOf(decoded);
      if (this.#position.isSkipped(key, sequence))
        skipped.getOrInsertComputed(key, () => []).push(sequence);
      else {
        added.getOrInsertComputed(key, () => []).push(sequence);
        this.#reader.remember(decoded, this.#driver.machine.isSlow(key));
      }
    }
    for (const [key, sequences] of skipped) {
      for (const change of this.#position.recordDropped(key, sequences, "skipped"))
        this.#apply(change);
    }
    for (const [key, sequences] of added) this.#apply(["add", key, sequences]);
    if (read > before) this.#apply(["progress", { read, readAt }]);
  }

  /** The number of events that may be read now, if each has a new key. */
  #room(): number {
    const { keys, open } = this.#position;
    const room = Math.min(
      MOST.keys - keys.size,
      MOST.events - open,
      this.#log.room(this.#position),
    );
    if (room <= 0 && !this.#hasWarned) {
      this.#hasWarned = true;
      const { topics, name } = this.#subscription;
      const text = `${name} has ${open} open events of ${keys.size} keys, and reads further events only as these end`;
      topics.runtime.log.warn({ subscription: name }, text);
    }
    const inactive = this.#driver.machine.inactive + (this.#groups.quiet?.size ?? 0);
    return Math.min(room, MOST.activeKeys - keys.size + inactive);
  }

  /** Builds a batch of tasks for the keys that have none. */
  async #start(): Promise<Batch> {
    const { keys, started } = this.#position;
    const { js, store } = this.#subscription.tasks;
    const batch = new Map<number, Outgoing>();
    const now = this.#groups.quiet && this.#position.ready.size > 0 ? await store.clock.now() : 0;
    const most = Math.min(MAX_BATCH, Math.ceil(js.mostInBatch / 2)); // leave room for the log's entries
    const due = this.#due(now, most);
    if (due.length === 0) return batch;
    let room = Math.min(MAX_BATCH_BYTES, await store.spareBytes());
    // Keep one task going even if others fill the listeners' half of a sized queue.
    if (started <= this.#driver.machine.parked) room = Math.max(room, 1);
    while (due.length > 0 && room > 0) {
      const some = due.splice(0, this.#reader.fetchesAtOnce);
      const found = await Promise.all(
        some.map((key) => this.#reader.fetch(keys.get(key)!.events[0]!)),
      );
      for (const [at, key] of some.entries()) {
        const [oldest, { events }] = [found[at]!, keys.get(key)!];
        if (typeof oldest === "number") {
          const gone = events.findLastIndex((sequence) => sequence < oldest) + 1;
          this.#apply(["end", key, gone]);
          this.#expire(gone);
          continue;
        }
        const { dropped, group } = await this.#groups.choose(key, events, oldest, now);
        for (const change of this.#position.drop(key, dropped, "debounced")) this.#apply(change);
        if (group === undefined) {
          this.#woken.resolve(); // the next step looks at the other keys, and sets the timer for this one
          continue;
        }
        room -= group.events.reduce((sum, { message }) => sum + message.data.length, TASK_BYTES);
        if (room < 0 && batch.size > 0) break;
        batch.set(key, await this.#build(key, group));
      }
    }
    return batch;
  }

  /** Lists the keys whose events may start. A group waits until the backlog is read and a pause has ended, so that it is whole. */
  #due(now: number, most: number): number[] {
    const { tasks, contract, capability } = this.#subscription;
    const { ready, keys, progress } = this.#position;
    const { quiet } = this.#groups;
    if (quiet && ready.size > 0) {
      if (progress.read < this.#recheckUpTo && this.#room() > 0) return [];
      if (tasks.runtime.halts.holdsTasks(contract.name, capability)) return [];
      quiet.advance(now);
      clearTimeout(this.#quietTimer);
      if (quiet.nextAt - now < TICK_MS)
        this.#quietTimer = setTimeout(() => this.#woken.resolve(), quiet.nextAt - now).unref();
    }
    const due: number[] = [];
    for (const key of ready) {
      if (due.length === most) break;
      if (!quiet?.isResting(key, keys.get(key)!.events.length)) due.push(key);
    }
    return due;
  }

  async #build(key: number, group: Group): Promise<Outgoing> {
    const { tasks, on, contract } = this.#subscription;
    const { sequence, storedAt } = group.events[0]!.message;
    const { epoch } = this.#position.progress;
    const recheck = sequence <= this.#recheckUpTo;
    const built = await this.#tasks.build(group, { key, epoch, recheck });
    const task = { id: built.id, storedAt };
    for (const change of this.#position.start(key, task, group.events.length)) this.#apply(change);
    this.#driver.machine.track(key, task);
    for (const { message } of group.events) {
      this.#reader.forget(message.sequence);
      tasks.runtime.figures.topics.received(on.topic.name, contract.name);
    }
    tasks.runtime.metrics.received.with({ topic: on.topic.name }).value += group.events.length;
    return built;
  }

  #expire(count: number): void {
    if (count <= 0) return;
    const { topics, name: subscription, on } = this.#subscription;
    const { expired } = this.#position.progress;
    if (!this.#changes.some(([kind, part]) => kind === "progress" && "expired" in part)) {
      const limits = on.topic.stream
        ? `the limits of stream ${on.topic.stream}`
        : "deleteUnhandledAfter";
      const text = `topic ${on.topic.name} has deleted events before ${subscription} handled them: add hosts, or raise ${limits}`;
      topics.runtime.log.warn({ topic: on.topic.name, subscription }, text);
    }
    this.#apply(["progress", { expired: expired + count }]);
  }

  #topicInfo() {
    return this.#subscription.topics.js.info(this.#position.progress.stream);
  }
}
