import { BoundedMap, canceledError, isMeshError, type MeshError } from "@plexus/core";
import { z } from "zod";
import {
  ALL_TASKS,
  onCancelRequest,
  roleHosts,
  type CancelHandler,
} from "../../../runtime/halts/cancel-requests.ts";
import {
  MAX_CANCELS,
  digestOf,
  readPendingCancels,
} from "../../../runtime/halts/pending-cancels.ts";
import type { Delivery } from "../../../transport/pulling/delivery.ts";
import { LeaseStore } from "../../../transport/stores/lease-store.ts";
import type { Cancellation } from "../cancellation.ts";
import { validateTaskId } from "../handle.ts";
import { ON_BEHALF_OF } from "../message.ts";
import type { TaskServices } from "../services.ts";

interface Run {
  readonly id: string;
  readonly delivered: Delivery;
  readonly submittedAt: number;
  cancel(reason: MeshError): void;
}

interface Worker {
  readonly agent: string;
  readonly services: TaskServices;
  readonly cancellation: Cancellation;
  readonly runs: { values(): Iterable<Run> };
}

const NAME = z.string().max(128);

/** Takes indirect callers' requests to cancel a worker's tasks, and remembers them for the tasks that are still queued. */
export class RequestedCancels {
  readonly #worker: Worker;
  /**
   * The times of the requests by their sender's role and by digest, so that no role can displace those of another. A task that is submitted
   * after a request belongs to a later use of the id or label.
   */
  readonly #requests = new Map<string, BoundedMap<string, number>>();
  #subscriptions: (Disposable | undefined)[] = [];
  #caughtUp: Promise<void> | undefined;

  constructor(worker: Worker) {
    this.#worker = worker;
  }

  open(): void {
    const { agent, services, cancellation } = this.#worker;
    const take: CancelHandler = async (work, senderHosts, audit, role) => {
      await this.#remember(work, senderHosts, audit, role);
      const id = validateTaskId(work as string);
      const found = await services.store.find(id);
      const callers = found && "queued" in found && found.queued.header(ON_BEHALF_OF);
      if (callers && callers.split(",").some(senderHosts)) await cancellation.cancel(services, id);
    };
    this.#subscriptions = [
      onCancelRequest(services.runtime, agent, take),
      onCancelRequest(services.runtime, ALL_TASKS, this.#remember),
    ];
  }

  close(): void {
    for (const one of this.#subscriptions) one?.[Symbol.dispose]();
  }

  /** Makes the next check read the requests that were sent while the connection was down. */
  disturbed(): void {
    this.#caughtUp = undefined;
  }

  /** Cancels a task that is about to begin, if a caller has asked for that. */
  check(run: Run): Promise<void> | undefined {
    const { runtime } = this.#worker.services;
    if (!runtime.trust) return undefined;
    this.#caughtUp ??= this.#catchUp();
    return this.#caughtUp.then(() => this.#cancelIfRequested(run));
  }

  async #catchUp(): Promise<void> {
    const { runtime, js } = this.#worker.services;
    const store = new LeaseStore(runtime.link, js, runtime.subjects.mesh);
    try {
      for (const { role, requests } of await readPendingCancels(runtime, store))
        for (const [digest, at] of requests) this.#note(role, digest, at);
    } catch (error) {
      // An operator who manages the broker's users may have left out the leases.
      if (isMeshError(error, "UNAUTHORIZED"))
        return runtime.log.warn(
          { err: error, agent: this.#worker.agent },
          "this host may not read the bucket leases, so it begins tasks that were stopped in its absence",
        );
      this.#caughtUp = undefined;
      throw error; // the task returns to its queue
    }
  }

  #note(role: string, digest: string, at: number): void {
    const ofRole = this.#requests.getOrInsertComputed(
      role,
      () => new BoundedMap<string, number>(MAX_CANCELS),
    );
    ofRole.set(digest, Math.max(at, ofRole.get(digest) ?? 0));
  }

  readonly #remember: CancelHandler = async (work, _senderHosts, _audit, role) => {
    this.#note(role, digestOf(NAME.parse(work)), Date.now());
    await Promise.all(
      Array.from(this.#worker.runs.values(), (run) => this.#cancelIfRequested(run)),
    );
  };

  async #cancelIfRequested(run: Run): Promise<void> {
    const { runtime } = this.#worker.services;
    const names = run.delivered.header(ON_BEHALF_OF)?.split(",") ?? [];
    const since = run.submittedAt - runtime.trust!.directory.skewMs;
    const isRequested = [...this.#requests].some(
      ([role, times]) =>
        names.some((name) => roleHosts(runtime, role, name)) &&
        [run.id, ...names].some((name) => (times.get(digestOf(name)) ?? -Infinity) >= since),
    );
    if (!isRequested) return;
    await this.#worker.cancellation.cancel(this.#worker.services, run.id);
    // The control message about the cancellation could arrive after the handler has begun.
    run.cancel(canceledError(`Task ${run.id} was canceled.`));
  }
}
