// The view that a handler's calls into Plexus have of its execution. The mesh's executor implements it.
import type { Work } from "../base/ambient/work.ts";
import type { MeshError } from "../base/errors.ts";
import type { AwaitedResults, ResultRecords } from "../effects/awaited-results.ts";
import type { EffectKey, EffectOptions } from "../effects/effect-key.ts";
import type { EffectRecord } from "../effects/record.ts";
import type { RunningAttempt } from "../failures/attempt-outcome.ts";
import type { KeptSend, Once, Send, SendOrigin } from "./follow-up.ts";

/** One execution of the handler of stored work. */
export interface StoredExecution {
  /** From 1. */
  readonly attempt: number;
  /** Undefined in a test and in the replay of a finished event. */
  readonly running: RunningAttempt | undefined;
  /** Set in a repeated execution: the id under which its calls are counted. */
  readonly repeat: string | undefined;
  readonly task: RunningTask | undefined;
  /** `loaded` has the records of earlier executions, if they were read before the handler. */
  readonly records: ResultRecords & { readonly loaded: readonly EffectRecord[] | undefined };
  readonly broken: MeshError | undefined;
  readonly runningKeys: string[];
  /** True while the work may run again, and so has to know what it has sent. */
  readonly recordsSends: boolean;
  /** The sends without an id. */
  readonly sends: {
    once<T>(send: KeptSend<T>, origin: SendOrigin, id: string): Promise<T>;
    store(): Promise<void>;
  };
  effect<T>(
    key: EffectKey | string,
    run: (key: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T>;
  /** Keeps the results that the handler awaits. Undefined once the handler has ended. */
  awaited(): AwaitedResults | undefined;
  /** Awaits the outcome of a task or a run. */
  waiting<T>(outcome: Promise<T>, task?: string): Promise<T>;
  waitingForPerson<T>(work: Work, wait: PersonWait, answer: Promise<T>): Promise<T>;
  /** Pauses the handler's `timeout`, if it has one, until the result is disposed. */
  pauseTimeout(): Disposable | undefined;
  /** Counts a call or a command as under way, until the returned function is called. */
  beginSend(): () => void;
  /** Notes a send without an id, so that the handler stays on its host. */
  noteUnsafeSend(): void;
  /** Notes a model call, or a task or question without a key, which another execution would repeat. */
  noteUnrecorded(): void;
  /** Notes that a command had found no host when the handler's time ran out. */
  noteAbsence(error: MeshError): void;
  /** Notes that the handler has read its attempt, as for a fallback in the last one. */
  noteAttemptRead(as: string): void;
  /** Called by the scope, before the handler learns of the cancellation. */
  canceled(): void;
}

/** The part of an execution that only a task has. */
export interface RunningTask {
  /** False once the execution has acknowledged the task, or has returned it to its queue. */
  readonly isHeld: boolean;
  /** The id of the person whom the task is about, escaped. */
  readonly about: string | undefined;
  /** Undefined in a replay. */
  readonly ledger: Ledger | undefined;
  /** The label by which an event that the handler publishes leads back to the task. */
  readonly cause: string | undefined;
  /** In the task of a group: the traceparents of its events whose traces are recorded. */
  readonly links: readonly string[] | undefined;
  /** Present if the task would wait out outages, did it not state `attempts`. */
  readonly statedAttempts:
    | { warn(consequence: string): void; submitted(id: string, name: string): void }
    | undefined;
  /** Set while a listener runs, whose events, tasks and commands take effect once. */
  readonly once: Once | undefined;
  /** Returns the function that sends an event or append with this id, if the task has to record it or keep its order. */
  followUps(id: string | undefined): Once | undefined;
  /** A listener logs what it sends through this, and a replay answers from that log. */
  logged<T>(send: Send, start: () => Promise<T>): Promise<T>;
  /** Returns a promise after a stall, which rejects if another host has the task. */
  checkStall(): Promise<void> | undefined;
  /** True for a time in the life of an expired task that had the same key. */
  isOfEarlierTask(at: number): boolean;
  /** Links a run or child to the task, so that both are canceled together. Resolves once stored, and never rejects. */
  addCancelLink(link: `${"run" | "child" | "question"}-${string}`): Promise<void>;
  /** Names the concurrency limits in which the task, or a task that waits for it, holds a slot. For deadlock detection. */
  heldLimits(): string[];
  /** Gives up the task's slot until the outcome of a task or a run has come. */
  waiting<T>(outcome: Promise<T>, task?: string): Promise<T>;
  waitingForPerson<T>(answer: Promise<T>, isQuestion: boolean): Promise<T>;
  /** Says until when a run that the task awaits sleeps. Undefined means that the run is awake. */
  runSleeps(thread: string, until: number | undefined): void;
  /** Called when the handler has returned. Returns a promise if it has not awaited all of its sends. */
  returned(): Promise<void> | undefined;
}

/** A task's account of what it has sent, and of what its model calls cost. */
export interface Ledger {
  /** The shards of the inbox that have the task's questions. */
  readonly shards: { add(shard: string): boolean; during<T>(post: Promise<T>): Promise<T> };
  readonly state: { readonly interrupted?: unknown };
  charge(nanoUsd: number, unpriced: boolean): void;
  published(topic: string, sequence: number, sentAt: number): void;
  sent(kind: "task" | "command" | "call", name: string, id?: string): void;
}

/** Settles when a wait is over, or when the signal fires. It holds nothing of the handler. */
export type WaitEnd = (signal: AbortSignal) => Promise<unknown>;

/** One wait for an answer. A sleep has the same terms, and so has a forwarded handler's child. */
export interface PersonWait {
  readonly question?: string;
  readonly child?: string;
  readonly end?: WaitEnd;
  /** When a sleep ends, in ms since the epoch. */
  readonly dueAt?: number;
  /** True if the caller has given a signal, which cannot reach a task at the broker. */
  readonly hasOwnSignal: boolean;
  /** The keys of the effects that this wait blocks. */
  readonly effects: readonly string[];
  /** True once the inbox keeps the answer for the work. It cannot for the question of a run. */
  isKept: boolean;
}
