import {
  KINDS,
  MAX_TIMER_MS,
  MeshError,
  asResultOf,
  canceledError,
  currentWork,
  decodePayload,
  fromWireError,
  rejectAtCaller,
  toMeshError,
  toTimerMs,
  validate,
  waitingFor,
  withFacts,
  type Envelope,
  type Duration,
  type Capability,
  type TaskState,
  type Work,
} from "@plexus/core";
import { absentAgentOf } from "./retry.ts";
import { TaskEvents, type TaskEvent, type TaskListener } from "./events.ts";
import { clearStatus, endedStatus, isDueLater, queuedStatus, type TaskStatus } from "./status.ts";
import { notifyAwaitedByRun, notifyHeldLimits } from "./awaited-by.ts";
import type { Cancellation } from "./cancellation.ts";
import { readBlob } from "../../data/blobs/blob.ts";
import { isReference } from "../../data/blobs/reference.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { isLargeLane, addressOf } from "../../transport/tasks/task-lane.ts";
import { resultOwner, noHostForLarge } from "./large-values.ts";
import {
  expectResult,
  keepResult,
  keptResult,
  waitersOf,
  type Child,
  type KeyedSubmission,
} from "./kept-results.ts";
import { readResult } from "./message.ts";
import { childLink, linkToRun } from "./cancel-links.ts";
import type { StalledHosts } from "./stalled.ts";
import type { TaskServices } from "./services.ts";
import { noTask, type TaskWatch } from "./watch.ts";
import { outsideSchema } from "../../base/schema-issues.ts";
import { findRun, renewWhileReceiving } from "./host-query.ts";
import { clearResult } from "../../runtime/encrypted-task.ts";

/** Options of waiting for a task. */
export interface WaitOptions {
  /** How long to wait. Default 5 minutes, or, inside a task's handler, as long as the handler runs. The task continues after a timeout. */
  readonly timeout?: Duration;
  readonly signal?: AbortSignal;
}

/** A handle to a submitted task. Any process can get one. */
export interface TaskHandle<Output = unknown> {
  readonly id: string;
  /**
   * Set if `submit` created no task because the `key` already had one. The value is `open`, or the state in which that task ended. With
   * `canceled`, nothing will run: see the option `ifCanceled`.
   */
  readonly found?: "open" | TaskState | undefined;
  status(): Promise<TaskStatus>;
  /** @internal The status and, if the task has completed, its output. Both come from one read. */
  outcome?(): Promise<{ status: TaskStatus; output?: unknown }>;
  /** @internal False if `result` would have to wait. Unlike `status`, it asks no host. */
  hasEnded?(): Promise<boolean>;
  /** Waits for the recorded result. Rejects with the recorded error, `TIMEOUT`, `CANCELED`, or `NO_TASK` for an unknown id. */
  result(options?: WaitOptions): Promise<Output>;
  /** Cancels the task, queued or running, with its workflow run and the children it waits for. False if the task had already ended. */
  cancel(): Promise<boolean>;
  /** Yields the task's events from now until it ends. Events of a running task can be lost, but the `finished` event cannot. */
  events(options?: WaitOptions): AsyncGenerator<TaskEvent, void, void>;
}

/** The parts of the submitter that a handle uses. */
export interface HandleOwner {
  readonly services: TaskServices;
  readonly watch: TaskWatch;
  readonly stalled: StalledHosts;
  readonly cancellation: Cancellation;
}

const DEFAULT_WAIT_MS = 300_000;

/** Returns the default timeout of a wait. Inside a task it is unlimited, so that a child's long queue time cannot fail the parent. */
export function defaultWaitMs(work: Work): number {
  return work.task?.isHeld ? MAX_TIMER_MS : DEFAULT_WAIT_MS;
}

/** Returns `id` if it is a well-formed task id, which rules out subject wildcards. Otherwise throws `NO_TASK`. */
export function validateTaskId(id: string): string {
  if (/^[0-9A-HJKMNP-TV-Z]{26}$/.test(id)) return id;
  throw new MeshError("NO_TASK", `${JSON.stringify(id)} is not the id of a task.`);
}

export class Handle implements TaskHandle {
  readonly id: string;
  declare found?: TaskHandle["found"];
  readonly #owner: HandleOwner;
  /** The task's capability, or undefined if this process does not have the contract. */
  readonly #capability: Capability | undefined;
  readonly #submission: KeyedSubmission | undefined;
  #fresh: boolean;
  /** True if the code that has submitted the task would submit another one if it ran again. */
  readonly #isUnkeyed: boolean;

  /** @param fresh whether the task was just submitted, so that there is no need to look up its result yet */
  constructor(
    owner: HandleOwner,
    id: string,
    fresh: boolean,
    capability?: Capability,
    isUnkeyed = false,
    submission?: KeyedSubmission,
  ) {
    this.#isUnkeyed = isUnkeyed;
    this.#submission = submission;
    this.#capability = capability;
    this.#owner = owner;
    this.id = id;
    this.#fresh = fresh;
  }

  /** Makes the running work keep the task's result. Returns the task as a child of that work. */
  asChild(work: Work, isAwaited: boolean): Child {
    const { services } = this.#owner;
    const waiters = waitersOf(work);
    const child = { id: this.id, submission: this.#submission, waiters, services };
    expectResult(work, child, isAwaited);
    return child;
  }

  async status(): Promise<TaskStatus> {
    const [status] = await this.#status(currentWork());
    return clearStatus(this.#owner.services.runtime.personalKeys, status);
  }

  async outcome(): Promise<{ status: TaskStatus; output?: unknown }> {
    const { personalKeys } = this.#owner.services.runtime;
    const [status, stored] = await this.#status(currentWork());
    if (!stored || status.state !== "completed")
      return { status: await clearStatus(personalKeys, status) };
    const recorded = readResult(stored);
    const result = (await clearResult(personalKeys, recorded)) ?? recorded;
    const output = isReference(result.payload)
      ? this.#fetch(result, {})
      : this.#parse(result.value);
    return { status, output: await output };
  }

  async hasEnded(): Promise<boolean> {
    if (this.#fresh) return false;
    const { services } = this.#owner;
    const found = await services.retryUntilDecided(() => services.store.find(this.id));
    return found === undefined || "result" in found;
  }

  async #status(work: Work): Promise<[TaskStatus, result?: StoredMessage]> {
    const { id } = this;
    const { store, runtime } = this.#owner.services;
    const found =
      (await store.find(id)) ?? (await keptResult(this.#owner.services, id, waitersOf(work)));
    if (found === undefined) throw noTask(id);
    if ("result" in found) return [endedStatus(found.result), found.result];
    const { queued } = found;
    if (isDueLater(queued)) return [queuedStatus(queued, undefined)];
    const { agent, capability, priority } = addressOf(queued.subject);
    const unreadable = isLargeLane(priority)
      ? noHostForLarge(runtime, agent, capability)
      : undefined;
    const [run, stalled] = await Promise.all([
      findRun(this.#owner.services.runtime, this.id),
      this.#owner.stalled
        .reason(agent, capability)
        .then((why) => why ?? unreadable ?? this.#owner.stalled.unfetched(id, queued.subject)),
    ]);
    const result = run === undefined ? await store.result(id) : undefined;
    if (result) return [endedStatus(result), result]; // the task ended while the hosts were being asked
    const status = queuedStatus(queued, run);
    if (run !== undefined || stalled === undefined) return [status];
    return [{ ...status, waitsFor: { code: stalled.code, message: stalled.message } }];
  }

  cancel(): Promise<boolean> {
    return this.#owner.cancellation.cancel(this.#owner.services, this.id);
  }

  result(options: WaitOptions = {}): Promise<unknown> {
    const work = currentWork();
    const outcome = new Promise((resolve, reject) => {
      this.follow(work, options, {
        news: () => {},
        ended: (result) => {
          try {
            if (result.kind === KINDS.error) {
              const error = resultError(this.id, fromWireError(result.value));
              resolve(rejectAtCaller(withFacts(error, { failedTask: this.id })));
            } else if (isReference(result.payload)) resolve(this.#fetch(result, options));
            else resolve(this.#parse(result.value));
          } catch (error) {
            reject(error);
          }
        },
        unknown: (error) => resolve(rejectAtCaller(error)),
      });
    });
    return waitingFor(work, outcome, this.id);
  }

  events(options: WaitOptions = {}): AsyncGenerator<TaskEvent, void, void> {
    return new TaskEvents(this.id, (work, listener) => this.follow(work, options, listener));
  }

  async #fetch({ payload }: Envelope, { signal }: WaitOptions): Promise<unknown> {
    const unneeded = (): boolean => signal?.aborted === true;
    const { services } = this.#owner;
    const content = await readBlob(services, resultOwner(this.id), payload, { unneeded });
    return this.#parse(decodePayload(content));
  }

  #parse(value: unknown): unknown {
    if (this.#capability === undefined) return value;
    const parsed = validate(this.#capability.output, value);
    if (parsed.success) return parsed.data;
    throw outsideSchema("The recorded result", parsed.error, "INVALID_OUTPUT");
  }

  /** Sends the task's events and result to `listener`, until the returned function is called. */
  follow(work: Work, { timeout, signal }: WaitOptions, listener: TaskListener): () => void {
    const { task } = work;
    const parent = timeout === undefined && task?.isHeld ? work.request : undefined;
    const waitMs = toTimerMs(timeout ?? defaultWaitMs(work));
    const { services } = this.#owner;
    const { quorum, personalKeys } = services.runtime;
    void task?.addCancelLink(childLink(services, this.id));
    const unlink = linkToRun(work, services, this.id);
    // Tell the hosts that this code waits for the task, but only as its submitter, which is sure to have the permission.
    const stopNotifying = this.#capability && notifyAwaitedByRun(work, services.runtime, this.id);
    // With shared streams, every task host also has permission to tell the hosts about a wait.
    const mayNotify = this.#capability ?? (!services.store.isolated && task?.isHeld);
    const stopTracing = mayNotify ? notifyHeldLimits(work, services.runtime, this.id) : undefined;
    const checking = quorum.watch(waitMs, this.#owner.services.store.tasks);
    const stopRenewing = renewWhileReceiving(work, services.runtime, this.id);
    const end = (): void => {
      stopRenewing?.();
      checking[Symbol.dispose]();
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
      unbind?.();
      stopNotifying?.();
      stopTracing?.();
      stop();
    };
    const ended = (clear: Envelope): void => {
      end();
      unlink?.();
      listener.ended(clear);
    };
    const give = (error: MeshError): void => {
      end();
      listener.unknown(error);
    };
    const abort = (): void =>
      give(
        canceledError(`No longer waiting for task ${this.id}.`, {
          cause: signal?.reason ?? parent?.canceled,
        }),
      );
    const timer = setTimeout(() => {
      const text = `No result of task ${this.id} has come within ${waitMs} ms. The task continues unless it has ended.`;
      const { message, details } = quorum.timeoutError(text, !this.#isUnkeyed);
      end();
      void absentAgentOf(services, this.id).then((why) =>
        listener.unknown(new MeshError("TIMEOUT", message + why, { details })),
      );
    }, waitMs);
    const fail = (error: unknown): void => give(toMeshError(error));
    const open = (result: Envelope): void => {
      const clearing = clearResult(personalKeys, result);
      if (clearing === undefined) ended(result);
      else clearing.then(ended).catch(fail);
    };
    const child = this.asChild(work, true);
    const openKept = async (missing: MeshError): Promise<void> => {
      for (const waiter of child.waiters) waiter.reread();
      const kept = await keptResult(services, this.id, child.waiters);
      if (kept) open(readResult(kept.result));
      else give(missing);
    };
    const fresh = this.#fresh;
    this.#fresh = false;
    const stop = this.#owner.watch.listen(
      this.id,
      {
        news: (envelope) => listener.news(envelope),
        ended: (result) => {
          keepResult(child, result);
          open(result);
        },
        unknown: (why) => (why.code === "NO_TASK" ? void openKept(why).catch(fail) : give(why)),
      },
      fresh,
    );
    const unbind = parent?.onCancel(abort);
    if (signal?.aborted || parent?.canceled) abort();
    else signal?.addEventListener("abort", abort, { once: true });
    return end;
  }
}

/** Tells a canceled task from a canceled wait for it, after which a handler is retried. */
function resultError(id: string, error: MeshError): MeshError {
  const { code, message, cause, details = { canceledTask: id } } = error;
  return code === "CANCELED" ? canceledError(message, { cause, details }) : asResultOf(id, error);
}
