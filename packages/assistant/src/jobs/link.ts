import { MeshError, isMeshError, sleep, type Job } from "@plexus/core";
import type { ConversationEvent } from "../client/events.ts";
import type { Source } from "../client/source.ts";
import type { CommandInput, CommandOutput, ConversationCommands } from "../log/commands.ts";
import type { JobUpdate } from "../log/job-commands.ts";
import { JOBS_FEATURE, hasEnded } from "../log/jobs.ts";
import { WakeSignal } from "./watch.ts";

const RETRY_MS = 1_000;
/** Bounds in ms on the pause between a job's progress updates. Updates are stored, so the pause grows: a tenth of the job's age. */
const UPDATE_MS = { least: 250, most: 30_000 };
const LASTING = [
  "UNAUTHORIZED",
  "UNTRUSTED",
  "INVALID_CONTRACT",
  "INVALID_INPUT",
  "FORGOTTEN",
  "UNENCODABLE",
  "MESSAGE_TOO_LARGE",
] as const;

/** Retries `work` through outages and rolling upgrades, until it succeeds, fails with a permanent error, or the signal fires. */
export async function persistently<T>(
  { mesh, assistant, thread }: Source,
  signal: AbortSignal,
  work: () => Promise<T>,
): Promise<T> {
  for (let tries = 0; ; tries++) {
    try {
      return await work();
    } catch (err) {
      signal.throwIfAborted();
      if (mesh.closed || LASTING.some((code) => isMeshError(err, code))) throw err;
      const fields = { err, assistant, conversation: thread };
      mesh.log[tries === 0 ? "warn" : "debug"](
        fields,
        `a job cannot reach assistant ${assistant}; trying again`,
      );
      await sleep(RETRY_MS, signal);
    }
  }
}

/** The connection of one running job to the conversation that has started it. */
export class JobLink implements Disposable {
  readonly source: Source;
  readonly key: string;
  /** Fires when this host gives the job up. Another host continues it. */
  readonly leaving: AbortSignal;
  /** Wakes the job's loop when the parent conversation's model has sent the job a follow-up message. */
  readonly wakeSignal = new WakeSignal();
  /** The number of follow-up messages that the parent conversation is known to have stored for the job. */
  sent = 0;
  isDeleted = false;
  readonly #left = new AbortController();
  readonly #ended = new AbortController();
  /** The events that have come before the job's id was known. */
  readonly #early: ConversationEvent[] = [];
  readonly #below = new Map<string, Job>();
  #job: Job | undefined;
  #pending: JobUpdate | undefined;
  #timer: NodeJS.Timeout | undefined;
  #updating: Promise<unknown> = Promise.resolve();
  #isDisposed = false;

  constructor(source: Source, key: string, leaving: AbortSignal) {
    this.source = source;
    this.key = key;
    this.leaving = AbortSignal.any([leaving, this.#left.signal]);
  }

  giveUp(reason: unknown): void {
    this.#left.abort(reason);
  }

  /** Fires when the conversation has canceled the job, or has been deleted. */
  get ended(): AbortSignal {
    return this.#ended.signal;
  }

  begin(job: Job): void {
    this.#job = job;
    for (const event of this.#early.splice(0)) this.handleEvent(event);
  }

  handleEvent(event: ConversationEvent): void {
    if (event.type !== "job" && event.type !== "deleted") return;
    if (this.#job === undefined) return void this.#early.push(event);
    if (event.type === "deleted") {
      if (event.restored || event.at < this.#job.askedAt) return;
      this.isDeleted = true;
    } else if (event.job.id !== this.#job.id || event.job.askedAt !== this.#job.askedAt) return;
    if (event.type === "deleted" || hasEnded(event.job))
      this.#ended.abort(new MeshError("CANCELED", "The job was canceled."));
    else if (event.sent) {
      this.sent = Math.max(this.sent, event.sent);
      this.wakeSignal.notify();
    }
  }

  sendCommand<K extends keyof ConversationCommands>(
    command: K,
    input: Omit<CommandInput<K>, "key">,
    signal = this.leaving,
  ): Promise<CommandOutput<K>> {
    const keyed = { ...input, key: this.key } as CommandInput<K>;
    const commandOptions = { feature: JOBS_FEATURE, signal };
    return persistently(this.source, signal, () =>
      this.source.sendCommand(command, keyed, commandOptions),
    );
  }

  /** Batches a job's progress changes, and sends them to the parent conversation at a bounded rate. */
  update({ below = [], ...changed }: JobUpdate): void {
    for (const job of below) this.#below.set(job.id, job);
    this.#pending = { ...this.#pending, ...changed };
    if (this.#timer === undefined && !this.#isDisposed) this.#schedule(0);
  }

  /** Takes the progress changes that are still unsent, so that the command which ends the job can include them. */
  async rest(): Promise<JobUpdate> {
    await this.#updating;
    return this.#take();
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.giveUp(new MeshError("CANCELED", "The job's task has ended."));
    clearTimeout(this.#timer);
  }

  #take(): JobUpdate {
    const update = { ...this.#pending, below: [...this.#below.values()] };
    this.#pending = undefined;
    this.#below.clear();
    return update;
  }

  #schedule(ms: number): void {
    const send = async (): Promise<void> => {
      if (this.#pending === undefined) return void (this.#timer = undefined);
      await (this.#updating = this.sendCommand("updateJob", this.#take()).catch(() => undefined));
      const age = Date.now() - this.#job!.startedAt!;
      if (!this.#isDisposed)
        this.#schedule(Math.min(Math.max(age / 10, UPDATE_MS.least), UPDATE_MS.most));
    };
    this.#timer = setTimeout(() => void send(), ms);
  }
}
