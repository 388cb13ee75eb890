import { setTimeout as sleep } from "node:timers/promises";
import {
  KINDS,
  MeshError,
  NO_WORK,
  backoffMs,
  canceledError,
  ignoring,
  isMeshError,
  mapConcurrently,
  type Entity,
  type RunChild,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { sendTaskControl } from "../../runtime/control/control-message.ts";
import { envelopeBytes, readEnvelope, submitterOf } from "../../runtime/stored-envelope.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { dropInput } from "./large-values.ts";
import { ownedInput } from "./keyed-task.ts";
import { EVENT, START, finalState, readResult, resultFields, headersOf } from "./message.ts";
import { ensureReceipt } from "./receipts.ts";
import type { TaskServices } from "./services.ts";
import { copyIfWanted } from "./wanted-results.ts";
import {
  isDetached,
  parentId,
  parentsOf,
  parseCancelLink,
  cancelLinksOf,
  type CancelLink,
} from "./cancel-links.ts";
import { noTask } from "./watch.ts";
import { addressOf } from "../../transport/tasks/task-lane.ts";
import { LEDGER } from "../../runtime/sends/task-ledger.ts";

/** Gives access to the child tasks and workflow runs that are canceled with a task. */
export interface Reach {
  /** Returns the task streams of an isolated agent, or the shared streams if `owner` is undefined. */
  services(owner: string | undefined): TaskServices;
  owner(contract: Entity, key: string): unknown;
  /** Withdraws the question of a canceled task, unless other work needs it. */
  withdraw(question: string, task: string): Promise<unknown>;
}

/** Why a task ended early. A task that missed its deadline keeps its children, because its dead letter may be retried. */
export type EarlyEnd = "canceled" | "late";

const CANCEL_MS = 30_000;
const RUN_MS = 1_000; // wait only briefly: the run is canceled at once, but its owner answers only after compensation
const AT_ONCE = 16;
const INSIST_MS = 600_000;
const BACKOFF = { firstMs: 250, maxMs: 10_000 };

/** Cancels tasks, together with their workflow runs and all their descendants. */
export class Cancellation {
  readonly #reach: Reach;

  constructor(reach: Reach) {
    this.#reach = reach;
  }

  /** Returns false if the task had already ended. If it was canceled earlier, finishes any steps that the earlier cancel left undone. */
  async cancel(services: TaskServices, id: string): Promise<boolean> {
    const canceled = await NO_WORK.run(() => this.#cancel(services, id, new Set()));
    if (canceled === undefined) throw noTask(id);
    return canceled;
  }

  /** The ids of a canceled task and of the descendants that were canceled with it. */
  async endedWith(services: TaskServices, id: string, ended = new Set<string>()) {
    const result = ended.has(id) ? undefined : await services.store.result(id);
    if (!result || finalState(readResult(result)) !== "canceled") return ended;
    ended.add(id);
    const links = (await cancelLinksOf(services, id)).map(parseCancelLink);
    await mapConcurrently(links, AT_ONCE, async (link) => {
      if (!("id" in link)) return;
      const child = this.endedWith(this.#reach.services(link.owner), link.id, ended);
      await child.catch(ignoring("UNAUTHORIZED"));
    });
    return ended;
  }

  /** Cancels a child task or run of the workflow run named `parent`. Returns false if this broker does not have the task. */
  async cancelChild(runtime: Runtime, child: RunChild, parent: string): Promise<boolean> {
    if ("task" in child) {
      const services = this.#reach.services(child.agent);
      return (await this.#cancel(services, child.task, new Set(), parentId(parent))) !== undefined;
    }
    const { graph, thread, run } = child;
    await this.#cancelRun(runtime, graph, thread, { run, reason: "Its parent run was canceled." });
    return true;
  }

  /**
   * Retries canceling an ended task's run and children for up to ten minutes. Called on the task's host, which has permissions that the
   * canceler may lack and can wait for a graph's hosts. Never rejects.
   * @param known child tasks and runs that the caller knows of, whose links to the task the broker may not have
   */
  async insist(
    services: TaskServices,
    id: string,
    why: EarlyEnd,
    known: readonly CancelLink[] = [],
  ) {
    const { link, log } = services.runtime;
    const untilMs = nowMs() + INSIST_MS;
    for (let attempt = 1; !link.closed; attempt++) {
      const cancelLinked = () => this.#cancelLinked(services, id, why, new Set([id]), known);
      const failures = await NO_WORK.run(cancelLinked);
      if (failures.length === 0 || link.closed) return;
      if (nowMs() > untilMs || failures.every((one) => isMeshError(one, "UNAUTHORIZED"))) {
        const fields = { err: failures[0], task: id };
        return log.warn(fields, "a task has ended, but its run or a child could not be canceled");
      }
      await sleep(backoffMs(BACKOFF, attempt), undefined, { ref: false });
    }
  }

  /** Returns undefined if the task does not exist. @param parent if given, the task is canceled only if it is a child of `parent` */
  async #cancel(
    services: TaskServices,
    id: string,
    seen: Set<string>,
    parent?: string,
  ): Promise<boolean | undefined> {
    const { runtime, store } = services;
    const found = await store.find(id);
    if (found === undefined) return undefined;
    let agent: string;
    if ("result" in found) {
      const result = readResult(found.result);
      if (finalState(result) !== "canceled") return false;
      [agent = ""] = result.name.split(".");
    } else {
      const { queued } = found;
      if (parent && (!parentsOf(queued).includes(parent) || (await isDetached(services, id))))
        return false;
      if (!(await recordCanceled(services, id, queued)))
        return this.#cancel(services, id, seen, parent);
      ({ agent } = addressOf(queued.subject));
    }
    if (seen.has(id)) return "queued" in found;
    const failures = await this.#cancelLinked(services, id, "canceled", seen.add(id));
    if (failures.length > 0) sendTaskControl(runtime, "untie", id, agent);
    return "queued" in found;
  }

  /** Cancels a task's workflow run and the child tasks that must end with it. Resolves with the errors that occurred. */
  async #cancelLinked(
    services: TaskServices,
    id: string,
    why: EarlyEnd,
    seen: Set<string>,
    known: readonly CancelLink[] = [],
  ): Promise<unknown[]> {
    const failures: unknown[] = [];
    const failed = (error: unknown): never[] => (failures.push(error), []);
    const links = new Set([...known, ...(await cancelLinksOf(services, id).catch(failed))]);
    const cut = async (link: ReturnType<typeof parseCancelLink>): Promise<void> => {
      if ("graph" in link) {
        const { taskThread } = await import("@plexus/workflow/questions");
        const message = { reason: reasonOf(id, why) };
        await this.#cancelRun(services.runtime, link.graph, taskThread(id), message);
      } else if (why === "canceled") {
        if ("question" in link) await this.#reach.withdraw(link.question, id);
        else await this.#cancel(this.#reach.services(link.owner), link.id, seen, id);
      }
    };
    await mapConcurrently([...links], AT_ONCE, (link) => cut(parseCancelLink(link)).catch(failed));
    return failures;
  }

  async #cancelRun(
    runtime: Runtime,
    graph: string,
    thread: string,
    message: { reason: string; run?: string },
  ) {
    const { ThreadClient, boundsOf, graphContract } = await import("@plexus/workflow/questions");
    const contract = graphContract(graph);
    if (runtime.directory.countOf(contract.name) === 0) {
      throw new MeshError("NO_AGENT", `No process hosts graph ${graph}.`);
    }
    const owners = new ThreadClient({ get: (of, key) => this.#reach.owner(of, key) }, contract);
    const bounds = boundsOf({ timeout: RUN_MS });
    await owners.tell(thread, "cancel", message, undefined, bounds);
  }
}

/** Returns the reason with which a task's workflow run is canceled. */
export function reasonOf(task: string, why: EarlyEnd): string {
  return `Task ${task} ${why === "late" ? "has missed its deadline" : "was canceled"}.`;
}

/** Stores "canceled" as the task's result, which blocks any later result. Returns false if the task already has another result. */
export async function recordCanceled(
  services: TaskServices,
  id: string,
  queued: StoredMessage,
  why = `Canceled by ${services.runtime.client}.`,
): Promise<boolean> {
  const { runtime, js, store } = services;
  const { agent, capability } = addressOf(queued.subject);
  const task = readEnvelope(queued.data);
  const sender = submitterOf(task);
  const about = { id, client: sender ?? "unknown", name: `${agent}.${capability}` };
  const canceled = canceledError(why);
  const fields = resultFields(about, runtime.client, { error: canceled }, task.seq);
  const bytes = Uint8Array.from(envelopeBytes(fields));
  const headers = { ...headersOf(queued, START, EVENT, LEDGER), ...ownedInput(queued) };
  const { subjects } = runtime;
  const subject = store.isolated ? subjects.canceled(id) : subjects.done(id);
  const options = { ...store.unended(id), ...(Object.keys(headers).length > 0 && { headers }) };
  const patience = { untilMs: nowMs() + CANCEL_MS };
  await services.retryUntilDecided(() => ensureReceipt(services, queued), patience);
  try {
    await services.retryUntilDecided(() => js.publish(subject, bytes, options), patience);
  } catch (error) {
    if (!isMeshError(error, "CONFLICT")) throw error;
    const recorded = await store.certainResult(id); // undefined if the conflict was with a write that was never stored
    if (recorded === undefined || !Buffer.from(recorded.data).equals(bytes)) return false;
  }
  runtime.audit?.record({ action: "task.cancel", target: about.name, details: { id } });
  const control = { ...fields, kind: KINDS.control, name: "cancel", payload: new Uint8Array(0) };
  runtime.outbox.add(subjects.taskControl("cancel"), control);
  if (sender !== undefined && !store.isolated) {
    const { payload } = readEnvelope(bytes);
    runtime.outbox.add(subjects.taskEvents(sender), { ...fields, payload });
  }
  // Copy the result while the task is queued, so that a host makes the copy if this process dies.
  await copyIfWanted(services, id).catch(() => undefined);
  await store.dequeue(id);
  await dropInput(services, queued);
  return true;
}
