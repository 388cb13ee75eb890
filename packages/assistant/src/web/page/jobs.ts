import type { FollowedEvent, ShownJob } from "./chat.ts";
import { isFinal } from "./errors.ts";
import type { ChatServer } from "./server.ts";

/** Loads a conversation's jobs once, and keeps them up to date from the events that `followChat` reads anyway. */
export class Jobs {
  readonly #onJobs: (jobs: readonly ShownJob[]) => void;
  #known = new Map<string, ShownJob>();
  /** The newest unapplied change of each job. */
  readonly #changes = new Map<string, ShownJob>();
  /** The jobs that events have shown as open since the last load began. */
  readonly #opened = new Set<string>();
  #mustLoad = true;

  constructor(onJobs: (jobs: readonly ShownJob[]) => void) {
    this.#onJobs = onJobs;
  }

  handleEvent({ type, job }: FollowedEvent): void {
    if (type === "rewind" || type === "deleted") this.#mustLoad = true;
    if (job === undefined) return;
    this.#changes.set(job.id, job);
    if (job.endedAt === undefined) this.#opened.add(job.id);
  }

  /** Passes the batched job changes to `onJobs`. Call it only once the event stream's start position is known, so none is missed. */
  async show(server: ChatServer): Promise<void> {
    if (this.#mustLoad) await this.#load(server);
    else if (this.#changes.size === 0) return;
    for (const [id, job] of this.#changes) {
      // A job that an edit has abandoned may still report its last cost.
      if (this.#known.has(job.parent ?? id) || this.#known.has(id) || this.#opened.has(id))
        this.#known.set(id, job);
    }
    this.#changes.clear();
    this.#opened.clear();
    const jobs = [...this.#known.values()].toSorted((a, b) => TREE_ORDER.compare(a.id, b.id));
    queueMicrotask(() => this.#onJobs(jobs));
  }

  /** Loads all jobs from the server. Events that arrive later may predate the loaded list, but each job's last event never does. */
  async #load(server: ChatServer): Promise<void> {
    this.#mustLoad = false;
    this.#changes.clear();
    this.#opened.clear();
    try {
      this.#known = new Map((await server.jobs()).map((job) => [job.id, job]));
    } catch (error) {
      // Retry the load only after a transient error.
      this.#mustLoad ||= !isFinal(error);
      throw error;
    }
  }
}

/** Sorts `job-2` before `job-2.1`, and that before `job-10`. */
const TREE_ORDER = new Intl.Collator("en", { numeric: true });
