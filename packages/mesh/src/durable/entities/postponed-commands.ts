import {
  Fifo,
  MAX_TIMER_MS,
  type MeshError,
  type NextAttempt,
  type Wait,
  type WaitReason,
} from "@plexus/core";
import type { Arrived } from "../../data/partitions/command.ts";
import type { WorkRecords } from "../../runtime/work-records.ts";

/** The next execution of a durable command that has to wait, and the error that says why. */
export interface Postponement extends NextAttempt {
  readonly cause: MeshError;
  readonly endWait: (() => void) | undefined;
}

/** A durable command that has been read and has not ended. */
export interface OpenCommand extends Arrived {
  readonly sequence: number;
  /** The sequence of the partition's command before this one. */
  readonly previous: number;
  /** The command as it is stored. */
  readonly data: Uint8Array;
  readonly records: WorkRecords;
  /** True if the command was sent before this owner began, so that another may have tried it. */
  readonly isOlder: boolean;
  /** True if the records are looked for before the handler starts. */
  readonly isInherited: boolean;
  postponed?: Postponement;
}

const MAX_BYTES = 8 * 1024 * 1024;
const BYTES_PER_COMMAND = 512; // an estimate for the decoded form

/** The postponed durable commands of one partition, each with the later commands of its key behind it. All are still in their stream. */
export class PostponedCommands {
  /** In stored order. */
  readonly #all = new Set<OpenCommand>();
  readonly #byKey = new Map<string, Fifo<OpenCommand>>();
  /** For each command that waits for a time, a function that cancels its timer. */
  readonly #sleeping = new Map<OpenCommand, () => void>();
  readonly #due = new Fifo<OpenCommand>();
  readonly #onDue: () => void;
  #bytes = 0;

  constructor(onDue: () => void) {
    this.#onDue = onDue;
  }

  get oldest(): OpenCommand | undefined {
    return this.#all.values().next().value;
  }

  get isFull(): boolean {
    return this.#bytes >= MAX_BYTES;
  }

  get hasDue(): boolean {
    return this.#due.size > 0;
  }

  /** For each key that a failure holds up, the wait and the number of its commands. */
  get waits(): (Wait & { readonly count: number })[] {
    return [...this.#byKey.values()].flatMap((queue) => {
      const { reason, cause, refusals } = queue.peek()?.postponed ?? {};
      return reason ? { reason, code: cause?.code, since: refusals?.since, count: queue.size } : [];
    });
  }

  firstOf(key: string): OpenCommand | undefined {
    return this.#byKey.get(key)?.peek();
  }

  takeDue(): OpenCommand | undefined {
    return this.#due.shift();
  }

  /** Queues a command behind the others of its key, unless it is queued already. */
  add(command: OpenCommand): void {
    if (this.#all.has(command)) return;
    this.#all.add(command);
    this.#byKey.getOrInsertComputed(command.key, () => new Fifo<OpenCommand>()).push(command);
    this.#bytes += command.data.length + BYTES_PER_COMMAND;
  }

  postpone(command: OpenCommand, postponement: Postponement): void {
    this.add(command);
    command.postponed = postponement;
    const timer = setTimeout(
      () => this.#wake(command),
      Math.min(postponement.delayMs, MAX_TIMER_MS),
    );
    this.#sleeping.set(command, () => {
      clearTimeout(timer);
      postponement.endWait?.();
    });
  }

  /** Forgets a command that has ended, and makes the next command of its key due. */
  remove(command: OpenCommand): void {
    const hasWaited = this.#all.delete(command);
    command.records.unpin(this.#all);
    if (!hasWaited) return;
    this.#bytes -= command.data.length + BYTES_PER_COMMAND;
    this.#byKey.get(command.key)!.shift();
    const next = this.firstOf(command.key);
    if (next) this.#due.push(next);
    else this.#byKey.delete(command.key);
  }

  /** Ends the waits for this reason, or all waits. */
  wake(reason?: WaitReason): void {
    for (const command of this.#sleeping.keys())
      if (reason === undefined || command.postponed?.waitsFor === reason) this.#wake(command);
  }

  #wake(command: OpenCommand): void {
    this.#sleeping.get(command)?.();
    this.#sleeping.delete(command);
    this.#due.push(command);
    this.#onDue();
  }
}
