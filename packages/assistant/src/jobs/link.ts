import { AsyncLocalStorage } from "node:async_hooks";
import { MeshError, canceledError, isMeshError, sleep, type Job } from "@plexus/core";
import type { ConversationEvent } from "../client/events.ts";
import type { Source } from "../client/source.ts";
import type {
  CommandInput,
  CommandOutput,
  ConversationCommands,
} from "../log/protocol/commands.ts";
import type { JobUpdate } from "../log/protocol/job-commands.ts";
import { hasEnded, type JobRecord } from "../log/jobs.ts";
import { partitionsHere } from "./placement.ts";
import { WakeSignal } from "./watch.ts";

const RETRY_MS = 1_000;
/** Bounds in ms on the pause between a job's progress updates. Updates are stored, so the pause grows: a tenth of the job's age. */
const UPDATE_MS = { least: 250, most: 30_000 };
const PERMANENT_CODES = [
  "UNAUTHORIZED",
  "UNTRUSTED",
  "INVALID_CONTRACT",
  "INVALID_INPUT",
  "BUDGET_EXCEEDED",
  "FORGOTTEN",
  "UNENCODABLE",
  "MESSAGE_TOO_LARGE",
] as const;

/** Whether a retry would fail in the same way. */
export const isPermanent = (error: unknown): boolean =>
  PERMANENT_CODES.some((code) => isMeshError(error, code));

/** An error for which the mesh puts a job's task back into its queue, without counting an attempt. */
export function postponement(text = "The host hands the job over.", retryAfterMs = 100): MeshError {
  return new MeshError("OVERLOADED", text, { details: { retryAfterMs } });
}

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
      if (mesh.closed || isPermanent(err)) throw err;
      const fields = { err, assistant, conversation: thread };
      mesh.log[tries === 0 ? "warn" : "debug"](
        fields,
        `a job cannot reach assistant ${assistant}; trying again`,
      );
      await sleep(RETRY_MS, signal);
    }
  }
}

const canceled = () => canceledError("The job was canceled.");
const pauseAt = (ageMs: number) => Math.min(Math.max(ageMs / 10, UPDATE_MS.least), UPDATE_MS.most);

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
  /** The job as this host has last fetched it. */
  record: JobRecord | undefined;
  readonly #draining: AbortSignal;
  /** Commands run in the constructor's async context, so that a job which has spent its hops can still report. */
  readonly #outsideJob = AsyncLocalStorage.snapshot();
  readonly #deleted = new AbortController();
  readonly #left = new AbortController();
  readonly #ended = new AbortController();
  /** The events that have come before the job's id was known. */
  readonly #early: ConversationEvent[] = [];
  readonly #below = new Map<string, Job>();
  #pending: JobUpdate | undefined;
  #timer: NodeJS.Timeout | undefined;
  #updating: Promise<unknown> = Promise.resolve();
  #isDisposed = false;

  constructor(source: Source, key: string, leaving: AbortSignal, draining: AbortSignal) {
    this.#draining = draining;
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

  /** Fires when the conversation has been deleted, so that it takes no result any more. */
  get deleted(): AbortSignal {
    return this.#deleted.signal;
  }

  /** Reads the job. Resolves with null if the conversation does not have it any more. */
  async fetch(input: Omit<CommandInput<"fetchJob">, "key"> = {}): Promise<JobRecord | null> {
    const record = await this.sendCommand("fetchJob", input, this.#untilDrain);
    this.record = record ?? this.record;
    if (record === null || hasEnded(record.job)) this.#ended.abort(canceled());
    for (const event of this.#early.splice(0)) this.handleEvent(event);
    return record;
  }

  /** Marks the job as running, just before it can take effect. Rejects with `CANCELED` if it has ended meanwhile. */
  async begin(): Promise<JobRecord> {
    const record = await this.fetch({ begins: true, partitions: partitionsHere(this.source.mesh) });
    this.ended.throwIfAborted();
    return record!;
  }

  /** Shows what the job waits for as its progress, and rejects with the error that puts its task back into the queue. */
  async postpone(waitingFor: string, more: JobUpdate = {}): Promise<never> {
    await this.sendCommand("updateJob", { progress: { waitingFor }, ...more }, this.#untilDrain);
    const age = Date.now() - this.record!.job.askedAt;
    throw postponement(`The job waits for ${waitingFor}.`, pauseAt(age));
  }

  get #untilDrain(): AbortSignal {
    return AbortSignal.any([this.leaving, this.#draining]);
  }

  handleEvent(event: ConversationEvent): void {
    if (event.type !== "job" && event.type !== "deleted") return;
    const job = this.record?.job;
    if (job === undefined) return void this.#early.push(event);
    if (event.type === "deleted") {
      if (event.restored || event.at < job.askedAt) return;
      this.#deleted.abort(canceled());
    } else if (event.job.id !== job.id || event.job.askedAt !== job.askedAt) return;
    if (event.type === "deleted" || hasEnded(event.job)) this.#ended.abort(canceled());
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
    return persistently(this.source, signal, () =>
      this.#outsideJob(() => this.source.sendCommand(command, keyed, { signal })),
    );
  }

  /** Batches a job's progress changes, and sends them to the parent conversation at a bounded rate. */
  update({ below = [], ...changed }: JobUpdate): void {
    for (const job of below) this.#below.set(job.id, job);
    this.#pending = { ...this.#pending, ...changed };
    if (this.#timer === undefined && !this.#isDisposed) this.#schedule(0);
  }

  /** Takes the progress changes that are still unsent, so that the command which ends the job can include them. */
  async unsent(): Promise<JobUpdate> {
    await this.#updating;
    return this.#take();
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.giveUp(canceledError("The job's task has ended."));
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
      const age = Date.now() - this.record!.job.startedAt!;
      if (!this.#isDisposed) this.#schedule(pauseAt(age));
    };
    this.#timer = setTimeout(() => void send(), ms);
  }
}
