import { sharedForm, type ErrorCode, withRootCause } from "@plexus/core";
import { ifReadable } from "../../../base/expected-errors.ts";
import type { StoredMessage } from "../../../transport/jetstream/stored-message.ts";
import { summarize, type DeadLetter } from "../../dead-letters/dead-letter.ts";
import { runningTasks, type HostReport } from "../host-query.ts";
import { HISTORY, parseHistory, stateAfter } from "../message.ts";
import type { TaskServices } from "../services.ts";
import { endedStatus, queuedStatus, type TaskStatus } from "../status.ts";
import { ResultSummaries } from "./result-summaries.ts";
import { StreamDigest, type Shortcut } from "./stream-digest.ts";
import { keyedId, tenantsId } from "../keyed-task.ts";
import { noneWithoutStream } from "../../../transport/jetstream/error.ts";
import { taskId } from "../../../transport/tasks/task-lane.ts";

/** A task in a search result. Its error has no details, and a long error message is truncated. */
export interface FoundTask extends TaskStatus {
  /** When the task last changed, in milliseconds since the epoch by the broker's clock. */
  readonly changedAt: number;
  /** True if the task is a dead letter, which can be retried or discarded. */
  readonly dead?: true;
  /** Names the command, turn or run for which a dead letter stands. */
  readonly about?: string;
}

interface Entry {
  readonly id: string;
  readonly sequence: number;
  readonly task: FoundTask;
}

const MAX_MESSAGE = 1_000;

/** Caches the status of every task in one set of streams. Encrypted data stays encrypted in the cache. */
export class TaskDigest {
  readonly streams: readonly StreamDigest<Entry>[];
  /** The running tasks by id, as last reported by their hosts. */
  working: ReadonlyMap<string, HostReport> = new Map();
  readonly #services: TaskServices;
  readonly #queued: StreamDigest<Entry>;
  readonly #ended: StreamDigest<Entry>;
  readonly #dead: StreamDigest<Entry>;
  #removedLetters = 0;

  constructor(services: TaskServices) {
    this.#services = services;
    const { js, store } = services;
    // The task streams also hold empty internal messages (read barriers, requests for consumers), which fail to parse and are skipped.
    const digest = (
      stream: string,
      read: (message: StoredMessage) => TaskStatus,
      shortcut?: Shortcut,
    ) =>
      new StreamDigest<Entry>(
        js,
        stream,
        (message) =>
          ifReadable(() => {
            const task = Object.assign(read(message), { changedAt: message.storedAt });
            return { id: task.id, sequence: message.sequence, task };
          }),
        shortcut,
      );
    this.#queued = digest(store.tasks, ofQueued);
    const summaries = new ResultSummaries(services);
    this.#ended = digest(store.results, ofResult, (...range) => summaries.read(...range));
    this.#dead = digest(store.dead, (message) => ofLetter(summarize(message)));
    this.streams = [this.#queued, this.#ended, this.#dead];
  }

  /** The cached dead letters. {@link catchUpLetters} updates them without reading the other streams. */
  get letters(): StreamDigest<Entry> {
    return this.#dead;
  }

  get withoutResults(): StreamDigest<Entry>[] {
    return [this.#queued, this.#dead];
  }

  /** Reads the tasks that have a key, by their subjects: its first task, and the tenant's own. */
  async readKeyed(key: string, tenant: string | undefined): Promise<void> {
    const { js, store, runtime } = this.#services;
    const lanes = (await noneWithoutStream(store.lanes())) ?? [];
    const plain = lanes.flatMap(({ agent, capability }) =>
      [agent, "*"].map((one) => keyedId(one, capability, key)),
    );
    const ids = [...new Set(plain.flatMap((id) => [id, tenantsId(id, tenant)]))];
    const places = [
      [this.#queued, store.tasks, (id: string) => runtime.subjects.task("*", "*", "*", "*", id)],
      [this.#ended, store.results, (id: string) => store.endOf(id)],
      [this.#dead, store.dead, (id: string) => runtime.subjects.dead("*", "*", id)],
    ] as const;
    for (const [digest, stream, subjectOf] of places.filter(([one]) => one.extent.messages > 0))
      for await (const page of js.lastPages(stream, ids.map(subjectOf))) digest.add(page);
  }

  async catchUp(): Promise<void> {
    // Read the streams in the order in which a task passes through them, so that a task that ends meanwhile is not missed.
    await this.#queued.catchUp();
    await this.#ended.catchUp();
    this.#queued.drop((entry) => this.#hasEnded(entry));
    if (this.#queued.entries.size > this.#queued.extent.messages) {
      await this.#queued.reconcile((subject) => taskId({ subject }));
    }
    await this.catchUpLetters();
  }

  async catchUpLetters(): Promise<void> {
    await this.#dead.catchUp();
    const removed = this.#dead.extent.last_seq - this.#dead.extent.messages;
    if (removed === this.#removedLetters) return;
    await this.#dead.reconcile((subject) => sharedForm(subject).split(".")[4]!);
    this.#removedLetters = removed;
  }

  /** Asks the hosts which queued tasks are running, since the streams do not record that. */
  async askHosts(): Promise<void> {
    const isEmpty = this.#queued.extent.messages === 0;
    this.working = isEmpty ? new Map() : await runningTasks(this.#services.runtime);
  }

  /** Yields each task once, in no particular order. */
  *tasks(): Generator<FoundTask> {
    const [queued, ended, dead] = [this.#queued.entries, this.#ended.entries, this.#dead.entries];
    for (const entry of queued.values()) if (!this.#hasEnded(entry)) yield entry.task;
    for (const { id, task } of ended.values()) {
      const again = queued.get(id);
      if (again && !this.#hasEnded(again)) continue;
      const letter = dead.get(id)?.task;
      if (letter?.about !== undefined) yield letter; // the result is that of an earlier retry
      else
        yield task.error && letter
          ? { ...task, ...(letter.handles && { handles: letter.handles }), dead: true }
          : task;
    }
    // A dead letter is kept for longer than its result.
    for (const { id, task } of dead.values()) if (!ended.has(id) && !queued.has(id)) yield task;
  }

  #hasEnded({ id, task }: Entry): boolean {
    return (this.#ended.entries.get(id)?.task.changedAt ?? 0) >= task.changedAt;
  }
}

function ofQueued(message: StoredMessage): TaskStatus {
  const status = queuedStatus(message, undefined);
  const last = parseHistory(message.header(HISTORY)).at(-1);
  if (last === undefined || status.waitsFor || status.asked) return status;
  return { ...status, waitsFor: { code: last.code, message: last.message } };
}

function ofResult(result: StoredMessage): TaskStatus {
  const status = endedStatus(result);
  if (status.error === undefined) return status;
  const { code, retryable, details } = status.error;
  // Copy the truncated error text, because a string slice would keep the whole original message in memory.
  const cut = structuredClone(
    status.error.cause
      ? withRootCause(status.error, MAX_MESSAGE)
      : status.error.message.slice(0, MAX_MESSAGE),
  );
  const encrypted = details instanceof Uint8Array && { details: Uint8Array.from(details) };
  return { ...status, error: { code, message: cut, retryable, ...encrypted } };
}

/** Builds a task's status from its dead letter. */
export function ofLetter(letter: DeadLetter): TaskStatus & { dead: true; about?: string } {
  const { id, agent, capability, reason, message, attempts, at, about, handles } = letter;
  const which = {
    id,
    agent,
    capability,
    ...(about !== undefined && { about }),
    ...(handles && { handles }),
  };
  const error = { code: reason as ErrorCode, message, retryable: false };
  const state = stateAfter(error.code);
  return { ...which, state, attempt: attempts, client: "", endedAt: at, error, dead: true };
}
