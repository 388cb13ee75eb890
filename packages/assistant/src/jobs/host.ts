import { AsyncLocalStorage } from "node:async_hooks";
import {
  MeshError,
  conversationAt,
  errorText,
  forTenant,
  isMeshError,
  jobContracts,
  toMeshError,
  type Duration,
} from "@plexus/core";
import type { Tool } from "@plexus/llm";
import type { Mesh, TaskContext } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import { Source } from "../client/source.ts";
import { JOB_DEFAULTS } from "../job-options.ts";
import { lacksRight } from "../team/rights-check.ts";
import { submitFor } from "../team/safeguards.ts";
import type { TurnContext } from "../turn/context/context.ts";
import { backgroundOf } from "./background.ts";
import { JobExecution, RemovedAssistant } from "./execution.ts";
import { isPermanent, postponement } from "./link.ts";
import { withJobTools, type JobAddress, type JobServices, type JobTerms } from "./tools.ts";
import { Watches } from "./watch.ts";

/** A task without a deadline fails a day after its first postponement, and a job may wait much longer for an approval. */
const TASK_DEADLINE: Duration = "3650d";

/** Executes the jobs of one assistant in this process, as tasks of the mesh, and gives its turns the tools that start them. */
export class JobHost implements JobServices {
  readonly mesh: Mesh;
  readonly watches = new Watches();
  refusal: Error | undefined;
  /** The id of the instance that takes the jobs, once it is hosted. */
  instance = "";
  readonly assistant: Assistant;
  readonly #contracts: ReturnType<typeof jobContracts>;
  readonly #draining = new AbortController();
  readonly draining: AbortSignal = this.#draining.signal;
  readonly #hosted: { drain(): Promise<void> }[] = [];
  /** Runs a function outside the task's async context, so that a job neither joins the task's call chain nor ends with its attempt. */
  readonly outsideTasks = AsyncLocalStorage.snapshot();

  constructor(mesh: Mesh, assistant: Assistant) {
    this.mesh = mesh;
    this.assistant = assistant;
    this.#contracts = jobContracts(assistant.name, assistant);
  }

  /** Throws `INVALID_CONTRACT` if a function has returned a background tool that no host would execute. */
  readonly equip = (chosen: Assistant, context: TurnContext, tools: readonly Tool[]) => {
    if (this.assistant.jobs) return withJobTools(this, chosen, context, tools);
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
      const { name } = this.assistant;
      this.refusal = err as Error;
      this.mesh.log.warn(
        { assistant: name },
        `assistant ${name} cannot start jobs: ${errorText(err)}`,
      );
    }
  }

  async #host(drainTimeout: Duration | undefined): Promise<void> {
    const { jobs } = this.assistant;
    if (jobs === undefined) return;
    const common = {
      ...(drainTimeout !== undefined && { drainTimeout }),
      onDrain: () => this.#draining.abort(postponement()),
    };
    const { timers, jobs: contract } = this.#contracts;
    const wake = { run: (address: JobAddress) => this.#asTask(this.#wake(address)) };
    this.#hosted.push(await this.mesh.host(timers, wake, common));
    const run = {
      run: (address: JobAddress, task: TaskContext) =>
        this.#asTask(new JobExecution(this, address, task).run()),
    };
    const taskConcurrency = jobs.slots ?? JOB_DEFAULTS.slots;
    const hosted = await this.mesh.host(contract, run, { ...common, taskConcurrency });
    this.#hosted.push(hosted);
    this.instance = hosted.info.instance;
  }

  /** Waits for the running tool jobs to finish, and hands all other jobs over to other hosts at once. */
  async drain(): Promise<void> {
    await Promise.all(this.#hosted.map((one) => one.drain()));
  }

  async submit(address: JobAddress, { about, dueAt, isNested }: JobTerms): Promise<void> {
    const { jobs, timers } = this.#contracts;
    const { tenant } = conversationAt(address.thread);
    const options = {
      key: address.key,
      deadline: TASK_DEADLINE,
      ...(isNested && { priority: "high" as const }),
      ...(dueAt !== undefined && { at: dueAt }),
    };
    await this.outsideTasks(() =>
      forTenant(tenant, () =>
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

  #wake({ home, thread, key }: JobAddress): Promise<unknown> {
    const { mesh, draining: signal } = this;
    const source = new Source(mesh, home, thread);
    return this.outsideTasks(() => source.sendCommand("wakeJob", { key }, { signal }));
  }

  /** Ends a task. An error that no retry would mend makes it a dead letter. Any other postpones it, because the conversation waits. */
  async #asTask(work: Promise<unknown>): Promise<null> {
    try {
      await work;
    } catch (error) {
      if (isMeshError(error, "FORGOTTEN")) return null;
      this.draining.throwIfAborted();
      const { code, message } = toMeshError(error);
      if (isPermanent(error) || error instanceof RemovedAssistant)
        throw new MeshError(code, message, { retryable: false });
      if (code === "OVERLOADED") throw error;
      throw postponement(`A job has to wait: ${message}`, 1_000);
    }
    return null;
  }
}
