import { BatchQueue, MeshError } from "@plexus/core";
import type { Source } from "../client/source.ts";
import type { NewJob } from "../log/protocol/job-commands.ts";
import { LIMIT_REACHED } from "../log/wake-ups.ts";
import { UserFacingError } from "../user-facing-error.ts";
import type { JobAllowance } from "./allowance.ts";

type Opening = PromiseWithResolvers<string> & { readonly job: NewJob };

/** Maximum number of jobs that one `openJobs` command starts. */
const MAX_BATCH = 50;

/** Stores the jobs that a turn starts, in call order. One command is in flight at a time, and the next batches the jobs queued since. */
export class JobOpener {
  readonly #source: Source;
  readonly #allowance: JobAllowance;
  readonly #queue = new BatchQueue<Opening>((waiting) => this.#send(waiting.splice(0, MAX_BATCH)));

  constructor(source: Source, allowance: JobAllowance) {
    this.#allowance = allowance;
    this.#source = source;
  }

  /** Resolves with the job's id. Rejects with `STEP_LIMIT` if the conversation refuses the job. */
  open(job: NewJob): Promise<string> {
    const opening = { job, ...Promise.withResolvers<string>() };
    this.#queue.add(opening);
    return opening.promise;
  }

  async #send(wanted: readonly Opening[]): Promise<void> {
    try {
      const excess = await this.#allowance.excess(wanted.map(({ job }) => job));
      for (const { job, reject } of wanted)
        if (excess.includes(job)) reject(new UserFacingError(LIMIT_REACHED));
      const batch = wanted.filter(({ job }) => !excess.includes(job));
      const jobs = batch.map(({ job }) => job);
      const answers = await this.#source.sendCommand("openJobs", jobs);
      for (const [at, answer] of answers.entries()) {
        if ("id" in answer) batch[at]!.resolve(answer.id);
        else batch[at]!.reject(new MeshError("STEP_LIMIT", answer.refusal));
      }
    } catch (error) {
      for (const { reject } of wanted) reject(error);
    }
  }
}
