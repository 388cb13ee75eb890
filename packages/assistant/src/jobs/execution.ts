import { AsyncLocalStorage } from "node:async_hooks";
import {
  conversationAt,
  currentWork,
  errorText,
  forTenant,
  isMeshError,
  jobAgent,
  onAbort,
  raceSignal,
  waitingFor,
  withinCallLimits,
  withinRequest,
  type RemoteWork,
} from "@plexus/core";
import type { Mesh, TaskContext } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import { Source } from "../client/source.ts";
import type { JobOutcome } from "../log/protocol/job-commands.ts";
import { remoteWorkOf, type JobRecord } from "../log/jobs.ts";
import { REMOVED_MS, lookPause } from "../log/review-time.ts";
import { readState } from "../log/state.ts";
import { haltOf, onCascadeStop, onHalt } from "../team/callers.ts";
import { onCalledOff } from "../team/labels.ts";
import { lacksRight } from "../team/rights-check.ts";
import { endRemoteWork } from "../team/work-below.ts";
import { evalLimitsOf } from "../turn/context/setting.ts";
import { followAssistant } from "./assistant-job.ts";
import { runJobCall } from "./job-call.ts";
import { JobLink, isPermanent, postponement } from "./link.ts";
import { bounded, failure, type Finish } from "./outcomes.ts";
import type { JobAddress, JobServices } from "./tools.ts";

/** A tool's result that the conversation has not taken within this time is recorded in the task, so that a drain does not lose it. */
const FINISH_MS = 3_000;
/** A host hands a job over after following it for a day, because one execution of a task with a deadline ends after 24 days. */
const FOLLOW_MS = 24 * 3_600_000;

/** Makes a dead letter of a job's clean-up whose assistant has not come back. */
export class RemovedAssistant extends Error {}

/** The parts of a `JobHost` that its executions use. */
interface ExecutionHost extends JobServices {
  readonly assistant: Assistant;
  readonly instance: string;
  readonly draining: AbortSignal;
  readonly outsideTasks: <T>(work: () => T) => T;
}

/** The ids of the instances that execute an assistant's jobs. */
export function jobHostsOf(mesh: Mesh, assistant: string): string[] {
  return mesh.agents.list(jobAgent("jobs", assistant)).map(({ instance }) => instance);
}

/** One execution of a job's task: it fetches the job, does its work, stores the outcome, and ends whatever the job has left running. */
export class JobExecution {
  readonly #host: ExecutionHost;
  readonly #address: JobAddress;
  readonly #task: TaskContext;
  readonly #link: JobLink;
  readonly #insideTask = AsyncLocalStorage.snapshot();
  #holdsSlot = true;
  #hasCompleted = false;

  constructor(host: ExecutionHost, address: JobAddress, task: TaskContext) {
    const source = new Source(host.mesh, address.home, address.thread);
    this.#host = host;
    this.#address = address;
    this.#task = task;
    this.#link = host.outsideTasks(
      () => new JobLink(source, address.key, task.signal, host.draining),
    );
  }

  async run(): Promise<void> {
    const { mesh, watches, outsideTasks, draining } = this.#host;
    using link = this.#link;
    await using opened = new AsyncDisposableStack();
    opened.defer(() => void (this.#holdsSlot = false));
    const record = await outsideTasks(async () => {
      opened.use(await watches.add(link.source, (event) => link.handleEvent(event)));
      return link.fetch();
    });
    const owners = record?.work!.owners ?? [this.#address.home];
    const halt = haltOf(mesh, owners);
    if (halt) throw halt;
    opened.use(onHalt(mesh, owners, (reason) => link.giveUp(reason)));
    const stop = () =>
      outsideTasks(() => link.source.sendCommand("stop", { turn: record!.work!.turn }));
    opened.use(onCalledOff(mesh, record?.work!.labels ?? [], owners, stop));
    // The job must not begin before its conversation has taken the stop.
    let stopping: Promise<unknown> | undefined;
    const cascades = [record?.work!.request?.chain?.cascade];
    const obey = () => (stopping ??= stop().catch(() => link.giveUp(postponement())));
    opened.use(
      onCascadeStop(
        mesh,
        () => cascades,
        () => void obey(),
      ),
    );
    if (stopping) await stopping.then(() => outsideTasks(() => link.fetch()));
    if (record?.job.kind === "tool") return await this.#orFail(() => this.#runTool());
    // The other jobs run elsewhere and this host only watches them, so a drain can hand them to another host at once.
    const leave = () => link.giveUp(postponement());
    opened.defer(onAbort(draining, leave));
    opened.adopt(setTimeout(leave, FOLLOW_MS), clearTimeout);
    if (!link.ended.aborted) await this.#orFail(() => this.#forJob(() => this.#follow(record!)));
    if (!this.#hasCompleted) await outsideTasks(() => this.#cleanUp());
  }

  /** Does a job's work, and fails the job for an error that no retry would mend, such as a revoked right. */
  async #orFail(work: () => Promise<unknown>): Promise<void> {
    const link = this.#link;
    try {
      await work();
    } catch (error) {
      link.leaving.throwIfAborted();
      // A postponed task comes back to report a result that it has recorded.
      if (link.ended.aborted && error !== this.#host.draining.reason) return;
      if (!isPermanent(error)) throw error;
      await this.#forJob(() => this.#finish(failure(link.record!.job, errorText(error))));
    }
  }

  /** The tool runs as an effect, so a drain waits for it. Its result usually goes straight to the conversation, and the task keeps none. */
  async #runTool(): Promise<void> {
    const { ended } = this.#link;
    const unreported = await this.#task.effect("tool", () =>
      this.#forJob(async (): Promise<JobOutcome | null> => {
        if (ended.aborted) return null;
        // A canceled tool that ignores its signal is waited for, but must not keep other jobs from their slots.
        const outcome = bounded(await this.#call().finally(onAbort(ended, this.#releaseSlot)));
        return raceSignal(this.#finish(outcome), AbortSignal.timeout(FINISH_MS)).then(
          () => null,
          () => outcome,
        );
      }),
    );
    if (unreported)
      await this.#forJob(() => raceSignal(this.#finish(unreported), this.#host.draining));
  }

  async #follow({ job }: JobRecord): Promise<unknown> {
    if (job.kind !== "assistant") {
      this.#releaseSlot();
      return this.#finish(await this.#call());
    }
    // An eval may find a job that an earlier host on its mesh has left.
    if (evalLimitsOf(this.#host.assistant)?.standIn(job.name))
      return this.#finish({ status: "failed", text: "An eval does not run this job." });
    return followAssistant(this.#link, this.#finish, this.#releaseSlot);
  }

  #call(): Promise<JobOutcome> {
    const { mesh, assistant, instance } = this.#host;
    const instances = jobHostsOf(mesh, assistant.name);
    return runJobCall({ assistant, instance, instances }, this.#link);
  }

  /** Ends the task or the conversation of a job that has failed, or was canceled or deleted. The task waits for their hosts. */
  async #cleanUp(): Promise<void> {
    const link = this.#link;
    const { source, leaving } = link;
    this.#releaseSlot();
    const record = await link.fetch();
    const unsent = await link.unsent();
    if (record && unsent.cost) await link.sendCommand("updateJob", unsent);
    const [work] = link.record ? remoteWorkOf(link.record) : await this.#leftByDeletion();
    if (work === undefined) return;
    try {
      await raceSignal(
        endRemoteWork(source.mesh, source.thread, work, record ? "stop" : "delete"),
        leaving,
      );
    } catch (error) {
      leaving.throwIfAborted();
      // A job that has failed for the lack of a right has reported that already.
      if (record?.job.status === "failed" && lacksRight(error)) return;
      if (isPermanent(error)) throw error;
      const since = await this.#insideTask(() =>
        this.#task.effect("unreachable", () => Date.now()),
      );
      const text = `The work of an ended job cannot be stopped: ${errorText(error)}`;
      const ageMs = Date.now() - since;
      throw ageMs > REMOVED_MS ? new RemovedAssistant(text) : postponement(text, lookPause(ageMs));
    }
  }

  async #leftByDeletion(): Promise<RemoteWork[]> {
    const { store, thread } = this.#link.source;
    const { unfinished = [] } = readState(await store.read(thread)).deletedJobs ?? {};
    return unfinished.filter(({ key }) => key === this.#address.key);
  }

  readonly #finish: Finish = async (outcome, sent) => {
    const link = this.#link;
    const update = await link.unsent();
    const { ended, wakeInMs } = await link
      .sendCommand("endJob", {
        ...update,
        ...(sent !== undefined && { sent }),
        ...bounded(outcome),
      })
      .catch((error: unknown) => {
        if (!isMeshError(error, "MESSAGE_TOO_LARGE")) throw error;
        const text = `The result is too large to be stored: ${error.message}`;
        return link.sendCommand("endJob", { status: "failed", text });
      });
    this.#hasCompleted = ended && outcome.status === "completed";
    if (!ended) link.update(update);
    if (wakeInMs !== undefined) {
      const { about } = link.record!.work!;
      await this.#host.submit(this.#address, { about, dueAt: Date.now() + wakeInMs });
    }
    return ended;
  };

  /** Frees the handler's concurrency slot with a wait that never resolves: ending the wait would require a slot again. */
  readonly #releaseSlot = (): void => {
    if (this.#holdsSlot)
      void this.#insideTask(() => waitingFor(currentWork(), new Promise(() => undefined)));
    this.#holdsSlot = false;
  };

  /** Runs work outside the task, for the tenant and within the budgets of the request that has started the job. */
  #forJob<T>(work: () => T): T {
    const { tenant } = conversationAt(this.#address.thread);
    const { record } = this.#link;
    const { budgets = [], chain, callLimits } = record?.work!.request ?? {};
    const hasBegun = record?.job.startedAt !== undefined;
    const limited = () => withinCallLimits(callLimits, hasBegun, () => forTenant(tenant, work));
    return this.#host.outsideTasks(() => withinRequest(budgets, limited, chain));
  }
}
