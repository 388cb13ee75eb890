import type { AskingAssistant, TurnRequest } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import { JOB_DEFAULTS } from "../job-options.ts";
import type { NewJob } from "../log/protocol/job-commands.ts";
import { ownJobs } from "../log/jobs.ts";
import { requestOf } from "../log/running-turn.ts";
import type { TurnContext } from "../turn/context/context.ts";
import { addToCount } from "../turn/shared-count.ts";

/** Bounds the work that one message sets off. It refuses new jobs and never a result, so all work that is paid for reaches the model. */
export class JobAllowance {
  /** The request that the turn's jobs inherit. */
  readonly request: TurnRequest & Required<Pick<TurnRequest, "cycle">>;
  readonly tree: NonNullable<AskingAssistant["tree"]>;
  readonly #mesh: Mesh;
  readonly #assistant: Assistant;
  readonly #context: TurnContext;

  constructor(mesh: Mesh, assistant: Assistant, context: TurnContext) {
    this.#mesh = mesh;
    this.#assistant = assistant;
    this.#context = context;
    const { turn, state } = context;
    const {
      budgets = [],
      chain,
      callLimits,
      cycle = { tree: turn.id, wakeUps: 0, quick: 0 },
    } = requestOf(turn) ?? {};
    const { max = 0, total = Math.max(JOB_DEFAULTS.total, 4 * max) } = assistant.jobs ?? {};
    this.request = { budgets, ...(chain && { chain }), ...(callLimits && { callLimits }), cycle };
    this.tree = state.caller?.tree ?? {
      id: cycle.tree,
      total: Math.min(total, Number.MAX_SAFE_INTEGER),
    };
  }

  /** Counts jobs that are about to start, and returns those that exceed a limit. */
  async excess(jobs: readonly NewJob[]): Promise<NewJob[]> {
    // A turn that is taken over starts its jobs again.
    const known = new Set(ownJobs(this.#context.state).map(({ work }) => work!.key));
    const added = jobs.filter(({ work }) => !known.has(work.key));
    if (added.length === 0) return [];
    const { name, jobs: { wakeUps: bound } = {} } = this.#assistant;
    const { wakeUps, quick } = this.request.cycle;
    if (bound === undefined ? quick >= JOB_DEFAULTS.wakeUps : wakeUps >= bound)
      return this.#refuse("wakeUps", added);
    if (bound === undefined && wakeUps > 0 && wakeUps % JOB_DEFAULTS.wakeUps === 0) {
      this.#mesh.tasks.openWork.slowLoop(`wake-ups of assistant ${name}`);
      this.#warn(
        `has woken itself ${wakeUps} times after one message, and this slow loop goes on. Set jobs.wakeUps to end or to allow it`,
      );
    }
    const beyond = added.slice(await this.#count(added.length));
    return beyond.length > 0 ? this.#refuse("total", beyond) : [];
  }

  /** Adds to the count that all conversations of the tree share. Returns how many of the jobs fit. */
  async #count(wanted: number): Promise<number> {
    const { id, total } = this.tree;
    return addToCount(this.#mesh, `jobs.${id}`, wanted, total).catch((err: unknown) => {
      this.#warn("starts jobs that it cannot count toward jobs.total", { err });
      return wanted;
    });
  }

  #refuse(limit: "wakeUps" | "total", jobs: NewJob[]): NewJob[] {
    const help = "Jobs that were not started because their message had reached a limit";
    const refused = this.#mesh.meter.counter("plexus_assistant_jobs_refused_total", help, [
      "assistant",
      "limit",
    ]);
    refused.with({ assistant: this.#assistant.name, limit }).value += jobs.length;
    this.#warn(`starts no further job for a message that has reached the limit jobs.${limit}`);
    return jobs;
  }

  #warn(text: string, more?: object): void {
    const { name: assistant } = this.#assistant;
    const fields = { ...more, assistant, conversation: this.#context.thread };
    this.#mesh.log.warn(fields, `assistant ${assistant} ${text}`);
  }
}
