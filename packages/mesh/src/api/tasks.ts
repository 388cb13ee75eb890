import { isMeshError, isRequestLoop, raceSignal, type Topic } from "@plexus/core";
import {
  actOn,
  eligible,
  type BulkAction,
  type BulkOutcome,
  type BulkTarget,
} from "../durable/tasks/search/bulk.ts";
import type { FoundTask } from "../durable/tasks/search/task-digest.ts";
import type { FoundTasks, TaskQuery } from "../durable/tasks/search/task-index.ts";
import { planRerun } from "../durable/tasks/search/rerun-plan.ts";
import { reportOn, type TaskReport } from "../durable/tasks/search/task-report.ts";
import type { FailedWork, WorkOwner } from "../base/failed-work.ts";
import type { HeldWait } from "../runtime/runtime.ts";
import type { Session } from "../session.ts";
import type { DeadLetters, RetryTerms } from "../durable/dead-letters/dead-letters.ts";
import { validateTaskId, type TaskHandle } from "../durable/tasks/handle.ts";
import type { ListTasksOptions } from "../durable/tasks/search/list.ts";
import type { TaskStatus } from "../durable/tasks/status.ts";
import { LargeValues } from "../durable/tasks/values/stored-values.ts";
import type { SubmitOptions } from "../durable/tasks/submit-options.ts";
import {
  effectsOf,
  originOf,
  type RecordedEffect,
  type TaskOrigin,
} from "../durable/tasks/search/task-causes.ts";
import type { OpenWork } from "../base/metrics/metrics.ts";
import { EventSearch } from "./event-search.ts";
import { ListenerControl } from "./listeners.ts";
import { Requests } from "../durable/causes/requests.ts";
import { childrenLeft } from "./children-left.ts";
import { CascadeStops, checkStop } from "./stop-cascade.ts";

/** Finds and manages the durable tasks of a mesh, from any submitter. Use `mesh.submit()` to submit a task. */
export class MeshTasks {
  readonly #session: Session;
  #requests: Requests | undefined;
  #events: EventSearch | undefined;
  #stops: CascadeStops | undefined;

  constructor(session: Session) {
    this.#session = session;
  }

  /** Returns the handle of a task. If agents are isolated, pass `agent` to avoid searching the streams of all agents. */
  get(id: string, { agent }: { readonly agent?: string } = {}): TaskHandle {
    return this.#session.tasks.open(id, agent);
  }

  /** Lists the newest tasks: queued, running, and ended with a result still stored. The most recently changed task comes last. */
  async list(options: ListTasksOptions = {}): Promise<TaskStatus[]> {
    return this.#session.explained(this.#session.tasks.list(options));
  }

  /**
   * Finds tasks and dead letters by id, key, error text and state, and the events of listeners by
   * id or key. Skips the payloads of events, and large outputs. It reads the status of all stored
   * tasks, and caches that for two minutes.
   */
  async search(query: TaskQuery = {}): Promise<FoundTasks> {
    const { text, state, onlyTasks } = query;
    if (text === undefined || state !== undefined || onlyTasks)
      return this.#session.explained(this.#session.tasks.search(query));
    this.#events ??= new EventSearch(this.#session);
    return this.#session.explained(this.#events.search(query, text));
  }

  /** Lists the tasks that match a filter and allow the action, oldest first. Use it to count the tasks before {@link bulk}. */
  async eligible(
    action: BulkAction,
    filter: Omit<TaskQuery, "limit" | "offset" | "within"> = {},
  ): Promise<FoundTask[]> {
    return eligible(this, action, filter);
  }

  /** Retries, discards or cancels the given tasks. A failure on one task does not stop the others. */
  async bulk(
    action: BulkAction,
    tasks: readonly BulkTarget[],
    { signal }: { readonly signal?: AbortSignal } = {},
  ): Promise<BulkOutcome> {
    return actOn(this, action, tasks, signal, {});
  }

  /**
   * Like {@link bulk}, for a retry that comes in several parts or runs effects again.
   * @internal
   */
  bulkOn(
    action: BulkAction,
    tasks: readonly BulkTarget[],
    terms: RetryTerms,
    signal?: AbortSignal,
  ): Promise<BulkOutcome> {
    return actOn(this, action, tasks, signal, terms);
  }

  /**
   * Retries a dead letter, and runs the effects in `run` again if it has their records.
   * @internal
   */
  async retry(id: string, terms: RetryTerms): Promise<void> {
    const plan = terms.run?.length ? await this.#plan(id, terms.run) : undefined;
    await this.#session.tasks.retry(id, { ...terms, run: plan?.entries });
  }

  /**
   * Says which records of a dead letter a retry would keep if it ran these effects again.
   * @internal
   */
  async planRerun(
    id: string,
    run: readonly string[],
  ): Promise<
    { name: string; choice: string; runs: boolean; isLater: boolean; mayRunAgain?: string }[]
  > {
    return (await this.#plan(id, run)).effects;
  }

  /**
   * Lists the tasks whose failures the retry of a dead letter would get again.
   * @internal
   */
  keptFailures(id: string): Promise<{ id: string; name: string; isCertain: boolean }[]> {
    return this.#session.tasks.keptFailures(id);
  }

  async #plan(id: string, run: readonly string[]) {
    const letter = await this.deadLetters.get(id);
    return planRerun(this.#session.tasks.services(letter.agent), letter, run);
  }

  /** Returns a task with its input, failed attempts and result, as far as these are still stored. Rejects with `NO_TASK`. */
  async report(id: string): Promise<TaskReport> {
    return reportOn(this.get(id), this.deadLetters, (agent) => this.#session.tasks.services(agent));
  }

  /** Returns the trace and the cause of an agent's task, or undefined if they are no longer stored. */
  async origin(id: string, agent: string): Promise<TaskOrigin | undefined> {
    return originOf(this.#session.tasks.services(agent), validateTaskId(id));
  }

  /**
   * Reads what has led to tasks and events, and what they have caused.
   * @internal
   */
  get requests(): Requests {
    return (this.#requests ??= new Requests(
      this.#session.topics,
      this.#session.tasks,
      new ListenerControl(this.#session),
    ));
  }

  /**
   * Cancels the whole cascade that an event or a task belongs to, and undoes nothing. Repeating it
   * does no harm. Rejects with `NO_TASK` if no stored event or task has the id.
   *
   * `stopped` names the cascade, and `spared` its tasks that go on because other cascades need
   * them. `groups` is present if groups of more than five cascades have sent something, which the
   * stop does not reach.
   * @param id the `id` with which the first event was published, or that of a later event or task
   * @param options `topic` is the event's topic. Without it, the search goes back through all
   * topics and ends at a match, so it may miss an older event with the same id.
   */
  async stopCascade(
    id: string,
    options: { readonly topic?: Topic; readonly signal?: AbortSignal } = {},
  ): Promise<{
    stopped: string;
    spared: string[];
    groups?: { id: string; name: string }[];
  }> {
    checkStop(id, options);
    const { topic, signal } = options;
    this.#stops ??= new CascadeStops(this.#session);
    if (topic === undefined && isRequestLoop(id)) return this.#stops.stop(id);
    const cascade = await raceSignal(this.requests.cascadeOf(id, topic?.name, signal), signal);
    const stop = await this.#stops.stop(cascade);
    // The stop is in force, so a failed search for this hint must not report it as failed.
    const groups = await this.requests.largeGroups(cascade).catch((err: unknown) => {
      if (!isMeshError(err, "UNAUTHORIZED"))
        this.#session.log.warn({ err, cascade }, "a stopped cascade was not searched for groups");
      return [];
    });
    return groups.length > 0 ? { ...stop, groups } : stop;
  }

  /**
   * Lists the open children of canceled tasks, and of the descendants that were canceled with them.
   * @internal
   */
  childrenLeft(canceled: readonly string[]): Promise<{ id: string; name: string }[]> {
    return childrenLeft(this.#session, canceled);
  }

  /** Returns the first 200 effects that an agent's task has recorded. */
  async effects(id: string, agent: string): Promise<RecordedEffect[]> {
    return effectsOf(this.#session.tasks.services(agent), agent, validateTaskId(id));
  }

  /** Executes a task that waits at the broker as `input_required` again now. Resolves with false for any other. */
  async wake(id: string): Promise<boolean> {
    return this.#session.tasks.wake(id);
  }

  /**
   * Returns a check for whether a task's workflow run must stop. The run's host calls the check before each node and effect.
   * @internal
   */
  stopCheck(id: string): () => Promise<string | undefined> {
    return this.#session.tasks.stopCheck(id);
  }

  /** Searches the ids of all stored tasks and dead letters, for tools that accept a partial id. */
  async ids(matches: (id: string) => boolean): Promise<string[]> {
    return this.#session.explained(this.#session.tasks.ids(matches));
  }

  /**
   * Opens the dead letters of work that is not a task.
   * @internal
   */
  failedWork<Ref>(owner: WorkOwner<Ref>): FailedWork<Ref> {
    return this.#session.requireOpen().failedWork(owner);
  }

  /**
   * The metrics of running and waiting work that is not a task.
   * @internal
   */
  get openWork(): OpenWork {
    return this.#session.requireOpen().metrics.work;
  }

  /** @internal Reports the work that waits in this process, until the returned function is called. */
  reportWaits(source: () => Iterable<HeldWait>): () => void {
    return this.#session.requireOpen().waits.add(source);
  }

  /** The work of every kind that has failed for good. */
  get deadLetters(): DeadLetters {
    return this.#session.tasks.deadLetters;
  }

  /** The inputs, results and effects that are stored separately because they are too large for a message. */
  get largeValues(): LargeValues {
    return new LargeValues((read) => this.#session.tasks.inAllStreams(read));
  }

  /** Submits a task by name, without its contract. The agent checks the input, and the result is not checked. */
  async submitByName(
    agent: string,
    capability: string,
    input: unknown,
    options: SubmitOptions = {},
  ): Promise<TaskHandle> {
    return this.#session.tasks.submitByName(agent, capability, input, options);
  }
}
