import { AsyncLocalStorage } from "node:async_hooks";
import {
  MeshError,
  conversationAt,
  errorText,
  isMeshError,
  jobContracts,
  onAbort,
  raceSignal,
  runningHandler,
  type Duration,
} from "@plexus/core";
import type { Tool } from "@plexus/llm";
import type { Mesh, TaskContext } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import { Source } from "../client/source.ts";
import { JOB_DEFAULTS } from "../job-options.ts";
import type { JobOutcome } from "../log/job-commands.ts";
import { JOBS_FEATURE, hasEnded, type JobRecord } from "../log/jobs.ts";
import { lacksRight } from "../team/rights-check.ts";
import { submitFor } from "../team/safeguards.ts";
import type { TurnContext } from "../turn/context.ts";
import { evalLimitsOf } from "../turn/setting.ts";
import { followAssistant } from "./assistant-job.ts";
import { backgroundOf } from "./background.ts";
import { JobLink } from "./link.ts";
import { bounded, type Finish } from "./outcomes.ts";
import { partitionsHere } from "./placement.ts";
import { executeJob } from "./tool-job.ts";
import { withJobTools, type JobAddress, type JobServices } from "./tools.ts";
import { Watches } from "./watch.ts";

/** A tool's result that the conversation has not taken within this time is recorded in the task, so that a drain does not lose it. */
const FINISH_MS = 3_000;
/** A host hands a job over after following it for a day, because one execution of a task with a deadline ends after 24 days. */
const FOLLOW_MS = 24 * 3_600_000;
/** A task without a deadline fails a day after its first postponement, and a job may wait much longer for an approval. */
const TASK_DEADLINE: Duration = "3650d";

/** Executes the jobs of one assistant in this process, as tasks of the mesh, and gives its turns the tools that start them. */
export class JobHost implements JobServices {
  readonly mesh: Mesh;
  readonly watches = new Watches();
  refusal: Error | undefined;
  readonly #assistant: Assistant;
  readonly #contracts: ReturnType<typeof jobContracts>;
  readonly #draining = new AbortController();
  readonly #hosted: { drain(): Promise<void> }[] = [];
  /** Runs a function outside the task's async context, so that a job neither joins the task's call chain nor ends with its attempt. */
  readonly #outsideTasks = AsyncLocalStorage.snapshot();

  constructor(mesh: Mesh, assistant: Assistant) {
    this.mesh = mesh;
    this.#assistant = assistant;
    this.#contracts = jobContracts(assistant.name, assistant);
  }

  /** Throws `INVALID_CONTRACT` if a function has returned a background tool that no host would execute. */
  readonly equip = (chosen: Assistant, context: TurnContext, tools: readonly Tool[]) => {
    if (this.#assistant.jobs) return withJobTools(this, chosen, context, tools);
    const [name] = chosen.perTurn?.tools ? backgroundOf(chosen).keys() : [];
    if (name === undefined) return tools;
    const text = `Assistant ${chosen.name}: the function in tools has returned the background tool ${name}. Give the assistant the option jobs: {}, so that its hosts execute jobs.`;
    throw new MeshError("INVALID_CONTRACT", text);
  };

  /** Begins to take tasks, if the assistant has jobs. A missing right fails only the calls that would start one. */
  async start(drainTimeout: Duration | undefined): Promise<void> {
    try {
      await this.#host(drainTimeout);
    } catch (err) {
      if (!lacksRight(err)) throw err;
      const { name } = this.#assistant;
      this.refusal = err as Error;
      this.mesh.log.warn(
        { assistant: name },
        `assistant ${name} cannot start jobs: ${errorText(err)}`,
      );
    }
  }

  async #host(drainTimeout: Duration | undefined): Promise<void> {
    const { jobs } = this.#assistant;
    if (jobs === undefined) return;
    const common = {
      ...(drainTimeout !== undefined && { drainTimeout }),
      onDrain: () => this.#draining.abort(postponement()),
    };
    const { timers, jobs: contract } = this.#contracts;
    const wake = { run: (address: JobAddress) => this.#wake(address) };
    this.#hosted.push(await this.mesh.host(timers, wake, common));
    const run = { run: (address: JobAddress, task: TaskContext) => this.#run(address, task) };
    const taskConcurrency = jobs.slots ?? JOB_DEFAULTS.slots;
    this.#hosted.push(await this.mesh.host(contract, run, { ...common, taskConcurrency }));
  }

  /** Waits for the running tool jobs to finish, and hands all other jobs over to other hosts at once. */
  async drain(): Promise<void> {
    await Promise.all(this.#hosted.map((one) => one.drain()));
  }

  async submit(address: JobAddress, about: string | undefined, dueAt?: number): Promise<void> {
    const { jobs, timers } = this.#contracts;
    const { tenant } = conversationAt(address.thread);
    const options = {
      key: address.key,
      deadline: TASK_DEADLINE,
      ...(dueAt !== undefined && { at: dueAt }),
    };
    await this.#outsideTasks(() =>
      runningHandler.forTenant(tenant, () =>
        submitFor(
          this.mesh,
          { ...address, about },
          dueAt === undefined ? jobs : timers,
          "run",
          address,
          options,
        ),
      ),
    );
  }

  async #wake({ home, thread, key }: JobAddress): Promise<null> {
    const commandOptions = { feature: JOBS_FEATURE, signal: this.#draining.signal };
    const source = new Source(this.mesh, home, thread);
    return this.#outsideTasks(() => source.sendCommand("wakeJob", { key }, commandOptions)).catch(
      unlessForgotten,
    );
  }

  async #run(address: JobAddress, task: TaskContext): Promise<null> {
    const { home, thread, key } = address;
    const { signal: draining } = this.#draining;
    using link = new JobLink(new Source(this.mesh, home, thread), key, task.signal);
    const outside = this.#outsideTasks;
    try {
      using _ = await outside(() =>
        this.watches.add(link.source, (event) => link.handleEvent(event)),
      );
      const beginning = AbortSignal.any([link.leaving, draining]);
      const begins = { begins: true, partitions: partitionsHere(this.mesh) };
      const record = await outside(() => link.sendCommand("fetchJob", begins, beginning));
      if (record === null) return null;
      link.begin(record.job);
      const { tenant } = conversationAt(thread);
      const forJob = <T>(work: () => T): T =>
        outside(() =>
          runningHandler.within(record.work!.request?.budgets ?? [], () =>
            runningHandler.forTenant(tenant, work),
          ),
        );
      const finish = this.#finisher(address, link, record);
      if (record.job.kind === "tool") {
        if (!hasEnded(record.job)) await this.#runTool(link, record, task, forJob, finish);
        return null;
      }
      // These jobs run in other processes and this host only watches them, so a drain can hand them to another host at once.
      await using leaving = new AsyncDisposableStack();
      const leave = () => link.giveUp(postponement());
      leaving.defer(onAbort(draining, leave));
      leaving.adopt(setTimeout(leave, FOLLOW_MS), clearTimeout);
      const rested = Promise.withResolvers<void>();
      const done = forJob(() => this.#follow(link, record, finish, rested.resolve));
      const isDone = await Promise.race([done.then(() => true), rested.promise]);
      // Free the handler's concurrency slot with a wait that never resolves: ending the wait would require a slot again.
      if (!isDone) void runningHandler.waiting(new Promise(() => undefined));
      await done;
      return null;
    } catch (error) {
      if (link.ended.aborted && !link.leaving.aborted && isMeshError(error, "CANCELED"))
        return null;
      return unlessForgotten(draining.aborted ? draining.reason : error);
    }
  }

  async #follow(link: JobLink, record: JobRecord, finish: Finish, rested: () => void) {
    if (record.job.kind === "assistant") {
      // An eval may find a job that an earlier host on its mesh has left.
      if (!hasEnded(record.job) && evalLimitsOf(this.#assistant)?.standIn(record.job.name))
        await finish({ status: "failed", text: "An eval does not run this job." });
      else if (record.job.status !== "completed")
        await followAssistant(link, record, finish, rested);
      return;
    }
    rested();
    if (!hasEnded(record.job)) await finish(await executeJob(this.#assistant, link, record));
    else if (record.task) await this.mesh.tasks.get(record.task).cancel();
  }

  /** The tool runs as an effect, so a drain waits for it. Its result usually goes straight to the conversation, and the task keeps none. */
  async #runTool(
    link: JobLink,
    record: JobRecord,
    task: TaskContext,
    forJob: <T>(work: () => T) => T,
    finish: Finish,
  ): Promise<void> {
    const unreported = await task.effect("tool", () =>
      forJob(async (): Promise<JobOutcome | null> => {
        const outcome = bounded(await executeJob(this.#assistant, link, record));
        const told = raceSignal(finish(outcome), AbortSignal.timeout(FINISH_MS));
        return told.then(
          () => null,
          () => outcome,
        );
      }),
    );
    if (unreported)
      await raceSignal(
        forJob(() => finish(unreported)),
        this.#draining.signal,
      );
  }

  #finisher(address: JobAddress, link: JobLink, { work }: JobRecord): Finish {
    return async (outcome, sent) => {
      const told = { ...(await link.rest()), ...(sent !== undefined && { sent }) };
      const { ended, wakeInMs } = await link
        .sendCommand("endJob", { ...told, ...bounded(outcome) })
        .catch((error: unknown) => {
          if (!isMeshError(error, "MESSAGE_TOO_LARGE")) throw error;
          const text = `The result is too large to be stored: ${error.message}`;
          return link.sendCommand("endJob", { status: "failed", text });
        });
      if (!ended) link.update(told);
      if (wakeInMs !== undefined) await this.submit(address, work!.about, Date.now() + wakeInMs);
      return ended;
    };
  }
}

/** An error for which the mesh gives a task to another host, without counting an attempt. */
function postponement(): MeshError {
  return new MeshError("OVERLOADED", "The host hands the job over.", {
    details: { retryAfterMs: 100 },
  });
}

/** Ends the task if its person was forgotten. Any other error causes a retry, because the conversation waits for the job's end. */
function unlessForgotten(error: unknown): null {
  if (isMeshError(error, "FORGOTTEN")) return null;
  if (isMeshError(error, "OVERLOADED")) throw error;
  const details = { retryAfterMs: 1_000 };
  throw new MeshError("OVERLOADED", `A job has to wait: ${errorText(error)}`, {
    details,
    cause: error,
  });
}
