import { BoundedMap, MeshError, getOrInsert } from "@plexus/core";
import { z } from "zod";
import {
  ALL_TASKS,
  onCancelRequest,
  type CancelHandler,
} from "../../runtime/halts/cancel-requests.ts";
import { MAX_CANCELS, askForPendingCancels } from "../../runtime/halts/pending-cancels.ts";
import type { Delivery } from "../../transport/jetstream/delivery.ts";
import type { Cancellation } from "../tasks/cancellation.ts";
import { validateTaskId } from "../tasks/handle.ts";
import { ON_BEHALF_OF } from "../tasks/message.ts";
import type { TaskServices } from "../tasks/services.ts";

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

interface Request {
  readonly senderHosts: (agent: string) => boolean;
  /** A task that is submitted after this time, in ms since the epoch, belongs to a later use of the id or label. */
  readonly upTo: number;
}

const NAMES = z.array(z.string().max(128));

/** Takes indirect callers' requests to cancel a worker's tasks, and remembers them for the tasks that are still queued. */
export class RequestedCancels {
  readonly #worker: Worker;
  /** The requests by their sender's role and by id or label, so that no role can displace those of another. */
  readonly #requests = new Map<string, BoundedMap<string, Request>>();
  #subscriptions: (Disposable | undefined)[] = [];
  #caughtUp: Promise<void> | undefined;

  constructor(worker: Worker) {
    this.#worker = worker;
  }

  open(): void {
    const { agent, services, cancellation } = this.#worker;
    const take: CancelHandler = async (work, senderHosts, audit, role) => {
      await this.#remember(work, senderHosts, audit, role);
      if (typeof work !== "string") return;
      const found = await services.store.find(validateTaskId(work));
      const callers = found && "queued" in found && found.queued.header(ON_BEHALF_OF);
      if (callers && callers.split(",").some(senderHosts))
        await cancellation.cancel(services, work);
    };
    this.#subscriptions = [
      onCancelRequest(services.runtime, agent, take),
      onCancelRequest(services.runtime, ALL_TASKS, this.#remember),
    ];
  }

  close(): void {
    for (const one of this.#subscriptions) one?.[Symbol.dispose]();
  }

  /** Makes the next check ask for the requests that were sent while the connection was down. */
  disturbed(): void {
    this.#caughtUp = undefined;
  }

  /** Cancels a task that is about to begin, if a caller has asked for that. Returns undefined for a task without such callers. */
  check(run: Run): Promise<void> | undefined {
    const { runtime } = this.#worker.services;
    if (!runtime.trust || !run.delivered.header(ON_BEHALF_OF)) return undefined;
    this.#caughtUp ??= askForPendingCancels(runtime, this.#worker.agent);
    return this.#caughtUp.then(() => this.#cancelIfRequested(run));
  }

  readonly #remember: CancelHandler = async (work, senderHosts, _audit, role) => {
    const { services, runs } = this.#worker;
    const request = { senderHosts, upTo: Date.now() + services.runtime.trust!.directory.skewMs };
    const ofRole = getOrInsert(
      this.#requests,
      role,
      () => new BoundedMap<string, Request>(MAX_CANCELS),
    );
    for (const name of NAMES.parse([work].flat())) ofRole.set(name, request);
    await Promise.all(Array.from(runs.values(), (run) => this.#cancelIfRequested(run)));
  };

  async #cancelIfRequested(run: Run): Promise<void> {
    const names = run.delivered.header(ON_BEHALF_OF)?.split(",") ?? [];
    const isRequested = [...this.#requests.values()]
      .flatMap((ofRole) => [run.id, ...names].flatMap((name) => ofRole.get(name) ?? []))
      .some(({ senderHosts, upTo }) => run.submittedAt <= upTo && names.some(senderHosts));
    if (!isRequested) return;
    await this.#worker.cancellation.cancel(this.#worker.services, run.id);
    // The control message about the cancellation could arrive after the handler has begun.
    run.cancel(new MeshError("CANCELED", `Task ${run.id} was canceled.`));
  }
}
