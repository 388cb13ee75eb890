import { fromWireError, isDoubtful, mapConcurrently } from "@plexus/core";
import { ifReadable, ignoring } from "../../base/expected-errors.ts";
import { ifAllowed } from "../../runtime/if-allowed.ts";
import { HistoryEvidence } from "../../transport/jetstream/history-evidence.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { AWAITS_TURN, addressOf, taskId } from "../../transport/tasks/task-lane.ts";
import { successorId, summarize } from "../dead-letters/dead-letter.ts";
import { findLetter } from "../dead-letters/dead-letters.ts";
import { isForwarded } from "../tasks/host-query.ts";
import { finalState, readResult } from "../tasks/message.ts";
import { isDueLater } from "../tasks/status.ts";
import type { Retries } from "./retries.ts";
import type { ListenerSubscription } from "./subscription.ts";
import { deadTasks, queuedSubjects } from "./task-lists.ts";
import type { Finding, Listing, Lookup, Place } from "./task-protocol.ts";

const RESULTS_AT_ONCE = 256;
const READS_AT_ONCE = 32;

/** A task's newest message if it is open, and otherwise its result unless that has expired. */
interface Located {
  readonly queued?: StoredMessage;
  readonly result?: StoredMessage;
  readonly leftover?: number;
}

/** Answers the reads of a task machine. */
export class TaskReads {
  readonly #subscription: ListenerSubscription;
  readonly #retries: Retries;

  constructor(subscription: ListenerSubscription, retries: Retries) {
    this.#subscription = subscription;
    this.#retries = retries;
  }

  /** Also returns the tasks that are scheduled, which those that wait for a limit are not. */
  async list(
    withLetters: boolean,
    overdue: readonly string[],
  ): Promise<Listing & { readonly scheduled: ReadonlySet<string> }> {
    const { tasks, contract, capability } = this.#subscription;
    const subjects = await queuedSubjects(tasks, contract.name, capability);
    const queued = subjects.map((subject) => [taskId({ subject }), placeOf(subject)] as const);
    const ids = new Set(queued.map(([id]) => id));
    const scheduled = subjects.filter((subject) => addressOf(subject).priority === "retry");
    return {
      queued,
      scheduled: new Set(scheduled.map((subject) => taskId({ subject }))),
      letters: withLetters ? await deadTasks(tasks, contract.name, capability) : new Set(),
      results: await this.#withResult(overdue.filter((id) => ids.has(id))),
    };
  }

  /** A failure or a retry may move the task during these reads, so they follow it on its way. */
  async find({ id, corrections, onlyDoubtful }: Lookup): Promise<Finding> {
    const { tasks } = this.#subscription;
    const { queued, result, leftover } = await this.#locate(id);
    if (queued) return this.#open(id, queued);
    const state = result && ifReadable(() => finalState(readResult(result)));
    // The canceler stores the result, so the key waits here for a service to end the handler.
    if (state === "canceled" && (await isForwarded(tasks.runtime, id))) return { id, is: "queued" };
    if (corrections === undefined || state === "completed") return { id, leftover, is: "ended" };
    const error = result && ifReadable(() => fromWireError(readResult(result).value));
    if (onlyDoubtful && error && !isDoubtful(error)) return { id, leftover, is: "ended" };
    if (tasks.runtime.link.clustered)
      await new HistoryEvidence(tasks.js, tasks.store.dead).assertMajority();
    const letter = await findLetter(tasks, id);
    if (letter && onlyDoubtful && !isDoubtful({ code: summarize(letter).reason }))
      return { id, leftover, is: "ended" };
    if (letter) return { id, leftover, is: "dead", successor: successorId(letter) };
    // A retry queues its task before it removes the last copy of the dead letter.
    const retried = await this.#locate(id);
    if (retried.queued) return this.#open(id, retried.queued);
    for (const by of corrections) {
      const found = await tasks.store.find(by);
      if (found === undefined) continue;
      const retry = "queued" in found ? await this.#retries.read(found.queued) : undefined;
      return { id, leftover, is: "corrected", by, key: retry?.key };
    }
    return { id, leftover, is: "ended" };
  }

  async #open(id: string, queued: StoredMessage): Promise<Finding> {
    const retry = await this.#retries.read(queued);
    return retry ? { id, is: "retried", retry } : { id, is: "queued" };
  }

  /**
   * Reads the result after the message. A retry removes the result before it queues the task, so
   * the message of a retry is never taken for a leftover.
   */
  async #locate(id: string): Promise<Located> {
    const { store } = this.#subscription.tasks;
    const queued = await store.queued(id);
    const result = await store.result(id);
    if (queued === undefined) return result ? { result } : ((await store.find(id)) ?? {});
    return result ? { result, leftover: queued.sequence } : { queued };
  }

  async #withResult(ids: readonly string[]): Promise<Set<string>> {
    const { tasks, topics } = this.#subscription;
    const { js, store } = tasks;
    const found = new Set<string>();
    for (let at = 0; at < ids.length; at += RESULTS_AT_ONCE) {
      const some = ids.slice(at, at + RESULTS_AT_ONCE);
      const subjects = some.map((id) => store.endOf(id));
      const readAll = () => js.lastOf(store.results, subjects).catch(ignoring("UNTRUSTED"));
      const results = await ifAllowed(topics, `DIRECT.GET.${store.results}`, readAll);
      for (const result of results ?? []) found.add(taskId(result));
      if (results) continue;
      // The host's user may not read in batches, or one of the results cannot be opened.
      await mapConcurrently(some, READS_AT_ONCE, async (id) => {
        if (await store.result(id).catch(ignoring("UNTRUSTED"))) found.add(id);
      });
    }
    return found;
  }
}

function placeOf(subject: string): Place {
  if (addressOf(subject).priority === AWAITS_TURN) return "aside";
  return isDueLater({ subject }) ? "later" : "due";
}
