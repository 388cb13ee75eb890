import {
  KINDS,
  currentWork,
  fromWireError,
  isMeshError,
  waitingFor,
  type MeshError,
  type Work,
  type Envelope,
  type TaskState,
  type WireError,
} from "@plexus/core";
import { finalState, type TaskNotification } from "./message.ts";

/** An event in the life of a task. */
export type TaskEvent =
  | { readonly type: "started"; readonly attempt: number; readonly instance: string }
  /** The previous instance died or stopped responding, so `instance` now executes the same attempt again. */
  | { readonly type: "reassigned"; readonly attempt: number; readonly instance: string }
  /** The handler has begun to wait for a person's answer. */
  | { readonly type: "asked"; readonly attempt: number; readonly instance: string }
  | {
      readonly type: "progress";
      readonly attempt: number;
      readonly instance: string;
      readonly fraction: number;
      readonly note?: string;
    }
  | {
      readonly type: "retried";
      readonly attempt: number;
      readonly instance: string;
      readonly delayMs: number;
      readonly error: WireError;
    }
  | {
      readonly type: "finished";
      readonly attempt: number;
      readonly instance: string;
      readonly state: TaskState;
      readonly error?: WireError;
    };

/** Receives the progress events and the result of one task. */
export interface TaskListener {
  news(envelope: Envelope): void;
  ended(result: Envelope): void;
  /** Called if the task does not exist, or if the wait ends without a result. */
  unknown(error: MeshError): void;
}

type Step = IteratorResult<TaskEvent, void>;

const DONE: Step = { done: true, value: undefined };

/**
 * Iterates over the events of one task, and subscribes on the first `next()`. This is a class because a generator function's `return()`
 * would wait for the pending `next()`, and so for an event that may never come.
 */
export class TaskEvents implements AsyncGenerator<TaskEvent, void, void> {
  readonly #task: string;
  readonly #follow: (work: Work, listener: TaskListener) => () => void;
  readonly #queue: (TaskEvent | MeshError)[] = [];
  #readers: PromiseWithResolvers<Step>[] = [];
  #stop: (() => void) | undefined;
  #ended = false;
  #started = 0;

  /** @param follow subscribes a listener, and returns a function that unsubscribes it */
  constructor(task: string, follow: (work: Work, listener: TaskListener) => () => void) {
    this.#task = task;
    this.#follow = follow;
  }

  next(): Promise<Step> {
    if (this.#ended) return Promise.resolve(DONE);
    const work = currentWork();
    const reader = Promise.withResolvers<Step>();
    this.#readers.push(reader);
    this.#stop ??= this.#follow(work, {
      news: (envelope) => this.#news(envelope),
      ended: (result) => this.#finished(result),
      unknown: (error) => this.#add(error),
    });
    this.#serve();
    return this.#readers.includes(reader)
      ? waitingFor(work, reader.promise, this.#task)
      : reader.promise;
  }

  return(): Promise<Step> {
    this.#end();
    return Promise.resolve(DONE);
  }

  throw(error: unknown): Promise<Step> {
    this.#end();
    return Promise.reject(error);
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  #news(envelope: Envelope): void {
    const about = { attempt: envelope.seq, instance: envelope.sender };
    const type = envelope.name as TaskNotification;
    if (type === "reassigned") this.#started = Math.max(this.#started, envelope.seq);
    else this.#begun(envelope);
    if (type === "started") return;
    const details: unknown = envelope.value ?? {};
    this.#add({ type, ...about, ...(details as object) } as TaskEvent);
  }

  #finished(result: Envelope): void {
    const state = finalState(result);
    if (state === "completed" || state === "failed") this.#begun(result);
    const error = result.kind === KINDS.error ? fromWireError(result.value).toJSON() : undefined;
    this.#add({
      type: "finished",
      attempt: result.seq,
      instance: result.sender,
      state,
      ...(error === undefined ? {} : { error }),
    });
  }

  /** Emits `started` on the first message about an attempt, because the actual `started` message may have been lost. */
  #begun({ seq, sender }: Envelope): void {
    if (seq > this.#started) this.#add({ type: "started", attempt: seq, instance: sender });
    this.#started = Math.max(this.#started, seq);
  }

  #add(event: TaskEvent | MeshError): void {
    this.#queue.push(event);
    this.#serve();
  }

  #serve(): void {
    while (this.#queue.length > 0 && this.#readers.length > 0) {
      const event = this.#queue.shift()!;
      const reader = this.#readers.shift()!;
      if (isMeshError(event)) reader.reject(event);
      else reader.resolve({ done: false, value: event });
      if (isMeshError(event) || event.type === "finished") this.#end();
    }
  }

  #end(): void {
    this.#ended = true;
    this.#queue.length = 0;
    const readers = this.#readers;
    this.#readers = [];
    for (const reader of readers) reader.resolve(DONE);
    this.#stop?.();
  }
}
