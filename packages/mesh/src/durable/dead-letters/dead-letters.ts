import {
  MeshError,
  isMeshError,
  isTopicAgent,
  resolveDurability,
  sleep,
  writeName,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { ifReadable } from "../../base/expected-errors.ts";
import { runsPlexus } from "../../runtime/directory.ts";
import { hasExpired } from "../../transport/streams/stream-age.ts";
import {
  LETTER,
  clearLetter,
  describeLetter,
  firstAttempt,
  originOf,
  successorOf,
  summarize,
  withEvent,
  type DeadLetter,
  type DeadLetterReport,
} from "./dead-letter.ts";
import { DROP_FAILURES } from "./reruns.ts";
import { checkListOptions, type ListOptions } from "../tasks/list-options.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { newest } from "../../transport/jetstream/newest-messages.ts";
import { newId } from "../../runtime/runtime.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import { LEDGER, TaskLedger } from "../../runtime/sends/task-ledger.ts";
import type { TaskHandle } from "../tasks/handle.ts";
import {
  ABOUT,
  EVENT,
  RECHECK,
  RERUN,
  KEPT_HEADERS,
  RETRY,
  UNATTENDED,
  DEADLINE,
  finalState,
  readResult,
  headersOf,
} from "../tasks/message.ts";
import type { TaskServices } from "../tasks/services.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import type { NewBlob } from "../../data/blobs/blob.ts";
import { largeLane, addressOf } from "../../transport/tasks/task-lane.ts";
import { dropInput } from "../tasks/large-values.ts";
import { announceQueued, openLane } from "../tasks/open-lane.ts";
import { inWords } from "../../runtime/encrypted-task.ts";

const ACKNOWLEDGED_MS = 5_000; // how long to wait for the ack; if the host dies first, the next host acks after ackWait
const LOOK_AGAIN_MS = 20;
const QUEUE_MS = 30_000; // how long to try to requeue a task

/** The tasks that have failed for good. They are kept so that you can retry or discard them. */
export type DeadLetters = Pick<StoredLetters, keyof StoredLetters>;

/** The terms that the dead letters of one retry share. */
export interface RetryTerms {
  /** Identifies the retry. The dead letters of a cascade get one new count of calls for each id. */
  readonly id?: string | undefined;
  /** The names of the recorded effects that run again. */
  readonly run?: readonly string[] | undefined;
  /** Whether the failures of the tasks that the work has awaited are dropped. */
  readonly dropFailures?: boolean | undefined;
}

/** The dead letters in one stream. */
export class StoredLetters {
  readonly #services: TaskServices;
  readonly #open: (id: string) => TaskHandle;
  readonly #isListed: (letter: DeadLetter) => boolean;
  readonly #terms: RetryTerms;

  constructor(
    services: TaskServices,
    open: (id: string) => TaskHandle,
    isListed: (letter: DeadLetter) => boolean,
    terms: RetryTerms = {},
  ) {
    this.#terms = terms;
    this.#isListed = isListed;
    this.#services = services;
    this.#open = open;
  }

  /** Lists the most recent dead letters, oldest first. */
  async list(options: ListOptions = {}): Promise<DeadLetter[]> {
    const { runtime, js, store } = this.#services;
    const { agent, capability, limit, signal } = checkListOptions(options);
    const letters = await newest(js, store.dead, {
      subject: runtime.subjects.dead(agent, capability, ">"), // also matches the copies of letters that are being retried
      limit,
      pick: (message) => {
        const letter = summarize(message);
        return this.#isListed(letter) ? letter : undefined;
      },
      signal,
    });
    const distinct = new Map(letters.map((letter) => [letter.id, letter])).values();
    return Array.fromAsync(distinct, (letter) =>
      inWords(runtime.personalKeys, letter.agent, letter),
    );
  }

  /** Returns a dead letter with its input and history. Rejects with `NO_TASK` if no dead letter has this id. */
  async get(id: string): Promise<DeadLetterReport> {
    return withEvent(await clearLetter(this.#services, describeLetter(await this.#find(id))));
  }

  /**
   * Queues the task again, starting from its first attempt. Recorded effects stay recorded. A listener's task waits for its key.
   * Rejects with `NO_TASK`, or with `CONFLICT` if the task is already queued, has meanwhile completed or been canceled, or
   * belongs to a stopped cascade.
   *
   * This process may crash between any two steps, and another process may retry at the same time, so the order is:
   *
   * 1. Copy the letter aside. This lets step 2 free the letter's subject, which the task needs if it fails again.
   * 2. Remove the letter by its sequence, so that only one of several concurrent retries continues.
   * 3. Remove the failed result by its sequence, so that a newer result is never removed. This must precede step 4,
   *    because a host treats a task that has a result as done.
   * 4. Queue the task, unless its id is already queued. A header makes the host check for a result first, and drop the task
   *    if another retry or another submission with the same key has executed it meanwhile.
   * 5. Remove the copy.
   *
   * After a crash before step 4, the letter or its copy still exists, and a repeated retry continues where this one stopped.
   * After step 4, a leftover copy is harmless: retrying it is refused while the task is queued and after it has succeeded.
   *
   * With another `input`, a new task replaces the old one, whose effects and key belong to the old input. The old task stays failed.
   * With `dropFailures`, the tasks whose failures the handler would get once more run again. Their successes stay.
   */
  async retry(
    id: string,
    edit?: { readonly input: unknown } | { readonly dropFailures: boolean },
  ): Promise<TaskHandle> {
    const { runtime, js, store } = this.#services;
    if (runtime.domains.split) throw runtime.domains.split;
    const handle = this.#open(id);
    const letter = await this.#find(id);
    const { agent, capability, about, reason } = summarize(letter);
    const own = runtime.subjects.dead(agent, capability, id);
    await this.#untilUnqueued(id, letter.subject === own ? letter : undefined);
    const result = await store.result(id);
    // The result of other work's letter says only that an earlier retry has started that work, which has failed again since.
    const state = about === undefined && result && finalState(readResult(result));
    if (state === "completed" || state === "canceled") {
      await this.discard(id);
      const text = `Task ${id} has ended as ${state} meanwhile; its dead letter is removed.`;
      throw new MeshError("CONFLICT", text, { retryable: false });
    }
    const stop = ifReadable(() => runtime.halts.stopCascade(readEnvelope(letter.data)));
    if (stop) {
      const text = `${stop.message} A retry would be canceled, so discard dead letter ${id}.`;
      throw new MeshError("CONFLICT", text, { retryable: false });
    }
    const origin = originOf(letter);
    if (!origin.startsWith(runtime.subjects.task(agent, capability, "", "", "").slice(0, -2))) {
      throw new MeshError("BAD_MESSAGE", `Dead letter ${id} does not tell where it was queued.`);
    }

    const { id: retry = newId(), run = [], dropFailures } = this.#terms;
    const knowsTerms = runtime.directory.candidates(agent, capability).every(runsPlexus);
    if (run.length > 0 && !knowsTerms) {
      const text = `${agent} has a host without Plexus, which cannot run single effects again.`;
      throw new MeshError("CONFLICT", text, { retryable: false });
    }
    const again = await firstAttempt(letter, this.#services, knowsTerms ? retry : undefined);
    // Check the shape of `edit`, because `ids.map(retry)` passes an index as the second argument.
    const next =
      typeof edit === "object" && "input" in edit
        ? await successorOf(this.#services, letter, again, edit.input)
        : undefined;
    // A named subscription has one queue for retries of all sizes.
    const queue = next?.blob && !isTopicAgent(agent) ? await this.#keep(next.blob, origin) : origin;
    await store.assertCapacity((next?.bytes ?? letter.data).length); // check for room before changing the dead letter

    let copied = letter.sequence;
    if (letter.subject === own) {
      const aside = `${own}.${newId()}`;
      copied = await js.publish(aside, letter.data, { headers: headersOf(letter, ...LETTER) }); // step 1: copy
      if ((await js.purge(store.dead, own, letter.sequence)) === 0) {
        // The dead letter was already gone (step 2), so a concurrent retry or discard has won.
        await js.purge(store.dead, aside);
        throw takenAlready(id);
      }
    }
    if (!next && result && (await js.purge(store.results, result.subject, result.sequence)) === 0) {
      // The failed result was already gone (step 3). Unless it has expired, a concurrent retry has won.
      if (!hasExpired(await js.info(store.results), result.storedAt)) throw takenAlready(id);
    }
    // Step 4: queue the task.
    if (next) {
      const subject = queue.slice(0, -id.length) + next.id;
      await this.#queue(
        next.id,
        subject,
        next.bytes,
        headersOf(letter, RETRY, DEADLINE, EVENT, UNATTENDED),
        next.blob,
      );
    } else {
      const kept = headersOf(letter, ...KEPT_HEADERS, ABOUT);
      const entries = dropFailures ? [...run, DROP_FAILURES] : run;
      if (entries.length > 0) kept[RERUN] = writeName({ kind: "rerun", retry: newId(), entries });
      const ledger = new TaskLedger(kept[LEDGER]);
      ledger.retried(reason);
      await this.#queue(id, origin, again, { ...kept, [LEDGER]: ledger.format(Infinity) });
    }
    announceQueued(this.#services, queue);
    runtime.audit?.record({
      action: "task.retry",
      target: `${agent}.${capability}`,
      details: {
        id,
        ...(run.length > 0 && { run: run.map((one) => one.replace(/^@/, "")).join() }),
        ...(dropFailures && { dropFailures }),
        ...(next && { editedAs: next.id }),
      },
    });
    // Step 5: remove the copy, which would otherwise stay in the list although its task runs.
    const removeCopy = () => js.purge(store.dead, `${own}.*`, copied);
    await this.#services.retryUntilDecided(removeCopy, { untilMs: nowMs() + QUEUE_MS });
    if (next) await dropInput(this.#services, letter);
    return next ? this.#open(next.id) : handle;
  }

  /** Permanently removes a dead letter. The task's failed result is kept. Rejects with `NO_TASK` if no dead letter has this id. */
  async discard(id: string): Promise<void> {
    const { runtime, js, store } = this.#services;
    this.#open(id);
    const own = runtime.subjects.dead("*", "*", id);
    const purge = (subject: string) => noneWithoutStream(js.purge(store.dead, subject));
    const letter = await this.#find(id).catch(() => undefined);
    const aside = await purge(`${own}.*`);
    if (!(await purge(own)) && !aside) throw noLetter(id);
    // Keep the task's large input if a retry is under way, or has left a copy of the dead letter behind.
    if (letter && !aside && !(await store.queued(id))) await dropInput(this.#services, letter);
    runtime.audit?.record({ action: "task.discard", target: id, details: { id } });
  }

  /** Stores a retry's large input as a blob. Resolves with the task's subject `origin`, changed to the queue for large values. */
  async #keep(blob: NewBlob, origin: string): Promise<string> {
    const services = this.#services;
    const { agent, capability, priority, tenant, id } = addressOf(origin);
    const lane = { agent, capability, priority: largeLane(priority), tenant };
    const patience = { untilMs: nowMs() + QUEUE_MS };
    await services.retryUntilDecided(() => blob.keep(), patience);
    // Use default settings here. The agent's hosts will apply their contract's settings to the lane.
    const open = () => openLane(services, lane, resolveDurability(true));
    await services.retryUntilDecided(open, patience);
    return services.runtime.subjects.task(agent, capability, lane.priority, tenant, id);
  }

  async #find(id: string): Promise<StoredMessage> {
    this.#open(id); // validates the id, which rules out wildcards
    const letter = await findLetter(this.#services, id);
    if (letter) return letter;
    throw noLetter(id);
  }

  /** Throws `CONFLICT` if the task is still queued. If the task has a result, waits briefly, since its host is about to acknowledge it. */
  async #untilUnqueued(id: string, letter: StoredMessage | undefined): Promise<void> {
    const { js, store } = this.#services;
    const untilMs = nowMs() + ACKNOWLEDGED_MS;
    // Poll until the task leaves the queue, turns out to have no result, or the time is up.
    for (let queued; (queued = await store.queued(id));) {
      if (queued.data.length === 0) await js.purge(store.tasks, queued.subject); // the pin of work that was open
      else if (nowMs() > untilMs || !(await store.result(id))) {
        // A listener of the letter's event may be quicker than the host that records the result.
        const isEnding = letter !== undefined && Buffer.compare(letter.data, queued.data) === 0;
        throw queuedAlready(id, isEnding);
      }
      await sleep(LOOK_AGAIN_MS);
    }
  }

  async #queue(
    id: string,
    origin: string,
    bytes: Uint8Array,
    kept: Record<string, string>,
    blob?: NewBlob,
  ): Promise<void> {
    const { runtime, js, store } = this.#services;
    const headers = { [RECHECK]: "1", ...kept };
    // Work that is no task has one lane. Its host may store a pin with the same id at any time.
    const hasOneLane = ABOUT in kept || isTopicAgent(addressOf(origin).agent);
    const subject = hasOneLane ? origin : runtime.subjects.task("*", "*", "*", "*", id);
    const expect = { sequence: 0, subject };
    let writes = 0;
    try {
      const write = async () => {
        await blob?.keep();
        writes++;
        return store.enqueue({ subject: origin, data: bytes, expect, headers });
      };
      await this.#services.retryUntilDecided(write, { untilMs: nowMs() + QUEUE_MS });
    } catch (error) {
      if (!isMeshError(error, "CONFLICT")) throw error;
      if (writes > 1) return; // an earlier write is stored, and a host may have ended or retried the task since
      const queued = await js.last(store.tasks, subject);
      if (queued === undefined || !Buffer.from(queued.data).equals(bytes)) throw queuedAlready(id);
    }
  }
}

/** Finds a task's dead letter, or else the copy that a retry has left behind. A letter is kept longer than the task's result. */
export async function findLetter(
  { js, store, runtime }: TaskServices,
  id: string,
): Promise<StoredMessage | undefined> {
  const own = runtime.subjects.dead("*", "*", id);
  const last = (subject: string) => noneWithoutStream(js.last(store.dead, subject));
  return (await last(own)) ?? last(`${own}.*`);
}

export function noLetter(id: string): MeshError {
  return new MeshError("NO_TASK", `There is no dead letter ${id}.`);
}

function queuedAlready(id: string, retryable = false): MeshError {
  return new MeshError("CONFLICT", `Task ${id} is queued already.`, { retryable });
}

function takenAlready(id: string): MeshError {
  return new MeshError(
    "CONFLICT",
    `Another process has decided on dead letter ${id} at the same time.`,
  );
}
