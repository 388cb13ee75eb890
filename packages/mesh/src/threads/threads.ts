import {
  keyBucket,
  partitionOf,
  unescapeKey,
  type Checkpointer,
  type Entity,
  type OwnedThread,
  type ReadRange,
  type StoredThread,
  type ThreadState,
  sharedForm,
} from "@plexus/core";
import { nowMs } from "../base/clock.ts";
import type { EntityServices } from "../partitions/services.ts";
import { moved } from "../partitions/partition-log.ts";
import type { PartitionTable, ThreadPartition } from "./thread-partition.ts";
import { readStored, threadCiphertext } from "./reader.ts";
import { maxPartBytes, readThreadMessage, recordsPlace, snapshotsPlace } from "./record.ts";
import type { LastMessages } from "./writer.ts";
import type { SubjectSource } from "../nats/jetstream/subject-source.ts";
import { demandAgreement } from "../runtime/isolation.ts";
import { unlessForgotten } from "../runtime/personal-keys.ts";

/** A thread, as its last record tells. */
export interface ThreadSummary {
  readonly thread: string;
  /** `over`, too, for a thread of which nothing but a snapshot is recorded. */
  readonly state: ThreadState;
  /** Records. */
  readonly position: number;
  /** When the last one was stored, by the broker's clock: ms since the epoch. */
  readonly at: number;
}

const PATIENCE_MS = 30_000;
const SUBJECTS = 256; // whose last messages are asked for at once

/** The threads of a graph: those of the partitions that this process owns can be executed, the others be read. */
export class ThreadStore implements Checkpointer, PartitionTable {
  readonly wakes = true;
  readonly #services: EntityServices;
  readonly #contract: Entity;
  readonly #partitions = new Map<number, ThreadPartition>();

  constructor(services: EntityServices, contract: Entity) {
    this.#services = services;
    this.#contract = contract;
  }

  get maxPartBytes(): number {
    return maxPartBytes(this.#services.runtime.link.maxPayload);
  }

  add(partition: ThreadPartition): void {
    this.#partitions.set(partition.partition, partition);
  }

  remove(partition: ThreadPartition): void {
    if (this.#partitions.get(partition.partition) === partition) {
      this.#partitions.delete(partition.partition);
    }
  }

  /** Rejects with `FENCED` for a thread of a partition that this process does not own. */
  async own(
    thread: string,
    { signal }: { readonly signal?: AbortSignal } = {},
  ): Promise<OwnedThread> {
    const { name: entity, partitions } = this.#contract;
    const partition = partitionOf(thread, partitions);
    const here = this.#partitions.get(partition);
    if (here === undefined) throw moved({ entity, partition });
    return here.own(thread, signal);
  }

  async read(thread: string, range: ReadRange = {}): Promise<StoredThread> {
    const { js, store } = this.#services;
    const [lastRecord, lastSnapshot] = await this.#last(thread);
    if (!lastRecord && !lastSnapshot) return { snapshot: undefined, records: [] };
    const source = (place: string): SubjectSource => ({
      js,
      stream: store.journal,
      subject: this.#subject(thread, place),
      ask: (request) => this.#ask(request),
    });
    const records = source(recordsPlace(thread));
    const snapshots = source(snapshotsPlace(thread));
    const key = () =>
      this.#services.runtime.personalKeys.demand(this.#bucket, recordsPlace(thread));
    return readStored({ records, snapshots, lastRecord, lastSnapshot, key }, range);
  }

  async *list(): AsyncIterable<string> {
    for await (const { thread } of this.summaries()) yield thread;
  }

  /** How all threads stand, in no particular order, without those that are forgotten. */
  async *summaries(): AsyncGenerator<ThreadSummary> {
    const { js, store, runtime } = this.#services;
    await this.#open();
    const subjects = await this.#ask(() =>
      js.subjects(store.journal, `${runtime.subjects.logOf(this.#contract.name).slice(0, -1)}>`),
    );
    const tokens = new Map<string, string>(); // of a thread: a subject of its records, if there are any
    for (const subject of subjects) {
      const [, , , , token = "", kind] = sharedForm(subject).split(".");
      if (token === "=e" || token === "=o") continue;
      if (kind === undefined || !tokens.has(token)) tokens.set(token, subject);
    }
    const all = [...tokens.values()];
    for (let from = 0; from < all.length; from += SUBJECTS) {
      const some = all.slice(from, from + SUBJECTS);
      const last = await this.#ask(() => js.lastOf(store.journal, some));
      for (const message of last) {
        const token = sharedForm(message.subject).split(".")[4]!;
        const at = message.storedAt;
        const isSnapshot = message.subject.endsWith(`.${token}.s`);
        if (threadCiphertext(message, isSnapshot) && (await this.#isForgotten(token))) continue;
        if (isSnapshot) {
          const thread = unescapeKey(token) ?? token;
          yield { thread, state: "over", position: 0, at };
        } else {
          const { thread, state, end, base } = readThreadMessage(message);
          yield { thread, state, position: end || base, at };
        }
      }
    }
  }

  /** The last messages of a thread: from its owner's point of view if that is this process, from the broker's otherwise. */
  async #last(thread: string): Promise<LastMessages> {
    const here = this.#partitions.get(partitionOf(thread, this.#contract.partitions));
    if (here !== undefined) return here.last(thread);
    const { js, store } = this.#services;
    await this.#open();
    const last = (place: string) =>
      this.#ask(() => js.last(store.journal, this.#subject(thread, place)));
    return [await last(recordsPlace(thread)), await last(snapshotsPlace(thread))];
  }

  #open(): Promise<void> {
    const { runtime, store } = this.#services;
    demandAgreement(runtime, this.#contract.name);
    return this.#ask(() => store.open());
  }

  get #bucket(): string {
    return keyBucket("agent", this.#contract.name);
  }

  async #isForgotten(token: string): Promise<boolean> {
    const found = this.#services.runtime.personalKeys.find(this.#bucket, token);
    return (await unlessForgotten(found.then(() => false))) ?? true;
  }

  #subject(thread: string, place: string): string {
    const { name, partitions } = this.#contract;
    const { subjects } = this.#services.runtime;
    return subjects.log(name, partitionOf(thread, partitions), place);
  }

  #ask<T>(request: () => Promise<T>): Promise<T> {
    return this.#services.retryUntilDecided(request, { untilMs: nowMs() + PATIENCE_MS });
  }
}
