import type { RepeatCause, ThreadState } from "@plexus/core";
import type { WorkStatus } from "../../data/partitions/former-owners.ts";
import type { PartitionContext } from "../../data/partitions/hosted-partition.ts";
import { ENDED, isSameExecutor, type Executor } from "../../data/partitions/local-work.ts";
import type { PartitionLog } from "../../data/partitions/partition-log.ts";
import {
  encodeThreadMessage,
  executorOf,
  positionOf,
  readThreadMessage,
  recordsSuffix,
  type ThreadMessage,
} from "./record.ts";
import { SideLog, closes } from "./side-log.ts";

const none = (): boolean => false;

/** The parts of the thread's new partition that a `ThreadTakeover` uses. */
export interface TakeoverPartition {
  readonly host: PartitionContext;
  readonly journal: PartitionLog;
  /** Fires when this process stops owning the partition. */
  readonly gone: AbortSignal;
  noted(thread: string, state: ThreadState, sequence: number, bytes: number): void;
}

/**
 * Takes a thread over from the process that executed it last. While that former owner finishes its step, this class copies the
 * former owner's writes into the thread's records. The new owner may execute the thread only afterwards.
 */
export class ThreadTakeover {
  /** Resolves when no other process executes the thread. The value is the reason why started work was lost, if any was. */
  readonly done: Promise<RepeatCause | undefined>;
  /** Resolves with true as soon as a former owner is known to be executing the thread, or with false if none is. */
  readonly hosted: Promise<boolean>;
  /** True once {@link hosted} has resolved with true. */
  hasFormerOwner = false;
  readonly #partition: TakeoverPartition;
  readonly #thread: string;
  readonly #side: SideLog;
  readonly #found = Promise.withResolvers<boolean>();
  /** The position of the thread's last record. */
  #position = 0;
  #sequence = 0;
  /** The sequence of the former owner's last message that was read. `#open` holds the messages of a write that is still incomplete. */
  #tail = 0;
  #open: ThreadMessage[] = [];

  /** Starts the takeover. Nothing else may write the thread's records until {@link done} resolves. */
  constructor(partition: TakeoverPartition, thread: string) {
    this.#partition = partition;
    this.#thread = thread;
    const { host, journal, gone } = partition;
    this.#side = new SideLog(host.services, journal, thread, gone);
    this.done = this.#begin();
    this.hosted = Promise.race([this.#found.promise, this.done.then(none, none)]);
  }

  async #begin(): Promise<RepeatCause | undefined> {
    const last = await this.#partition.journal.last(recordsSuffix(this.#thread));
    if (last === undefined) return undefined;
    const message = readThreadMessage(last);
    this.#position = positionOf(message);
    this.#sequence = last.sequence;
    if (message.executor !== undefined) return this.#collect(message.executor);
    // An old record names no executor and does not say how it left a busy thread, so assume that the work was lost.
    return message.state === "busy" ? "host_lost" : undefined;
  }

  async #collect(executor: Executor): Promise<RepeatCause | undefined> {
    const { host, gone } = this.#partition;
    let known = ENDED;
    for (let status: WorkStatus | undefined; ;) {
      const closed = await this.#copy(executor);
      if (closed !== undefined) return closed === "left" ? undefined : closed;
      // The executor is alive but stopped without saying why, so its writes must have failed.
      if (status?.is === "ended") return "store_lost";
      if (status?.is === "lost" && (await this.#side.close(executor, "host_lost", this.#tail))) {
        host.formers.nudge(executor);
        return "host_lost";
      }
      status = await host.formers.next(executor, known, gone);
      if (status.is !== "running") continue;
      known = status.progress;
      this.hasFormerOwner = true;
      this.#found.resolve(true);
    }
  }

  /** Copies the former owner's new writes into the thread's records. If that owner's log is closed, resolves with the reason. */
  async #copy(executor: Executor): Promise<ThreadMessage["closed"]> {
    for await (const message of this.#side.after(this.#tail)) {
      this.#tail = message.sequence;
      if (closes(message, executor)) return message.closed;
      if (!isSameExecutor(message.executor, executor)) continue;
      if (message.index === 0) this.#open = [];
      this.#open.push(message);
      // Copy only a complete write that follows the thread's last record. An earlier owner has already stored the other writes.
      if (message.end > 0 && message.base === this.#position)
        await this.#write(this.#open, executor);
    }
    return undefined;
  }

  async #write(messages: readonly ThreadMessage[], former: Executor): Promise<void> {
    const partition = this.#partition;
    let bytes = 0;
    for (const message of messages) {
      const executor = executorOf(message, former);
      const copy = encodeThreadMessage({ ...message, executor, previous: this.#sequence });
      this.#sequence = await partition.journal.write(recordsSuffix(this.#thread), copy);
      bytes += copy.length;
    }
    const { end, state } = messages.at(-1)!;
    this.#position = end;
    partition.noted(this.#thread, state, this.#sequence, bytes);
  }
}
