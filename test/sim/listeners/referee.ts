import assert from "node:assert/strict";
import type { Message, Queue, Result, Task } from "./queue.ts";

const isRewound = (task: Task): boolean => task.events[0]! > task.rewoundTo;

/** Checks a listener's promises from what happens at the broker, without asking its machine. */
export class Referee {
  /** The key of each event. Its sequence is its index plus one. */
  readonly topic: number[] = [];
  readonly skips: { upTo: number; key?: number }[] = [];
  /** The retries that were set aside before a sweep that has ended. */
  swept: readonly Message[] = [];
  /** The events that have ended since they were last retried or rewound. */
  readonly #ended = new Set<number>();
  /** The newest event that each key has started since the last rewind, retries aside. */
  readonly #newest = new Map<number, number>();
  /** The dead letter that each key waits for, or its retry. */
  readonly #holders = new Map<number, Task>();
  readonly #waits: boolean;

  constructor(waits: boolean) {
    this.#waits = waits;
  }

  started(task: Task, queue: Queue): void {
    for (const sequence of task.events) {
      assert.ok(sequence > (this.#newest.get(task.key) ?? 0), "an event starts out of order");
      assert.ok(!this.#isSkipped(sequence), "a skipped event starts");
      this.#newest.set(task.key, sequence);
    }
    this.#gotTurn(task, queue, Infinity);
  }

  released(task: Task, queue: Queue): void {
    assert.ok(task.parent ?? !isRewound(task), "a retry runs although its event is read again");
    this.#gotTurn(task, queue, task.events[0]!);
  }

  #gotTurn(task: Task, queue: Queue, sequence: number): void {
    const others = queue.open.filter((one) => one.task.key === task.key && one.task !== task);
    assert.ok(!others.some(({ hasTurn }) => hasTurn), "two tasks of a key may run");
    const holder = this.#holders.get(task.key) ?? task;
    assert.ok(holder === task || isRewound(holder), "a task passes its key's dead letter");
    if (this.#waits) return; // a dead letter keeps its turn, so its retry may pass older ones
    const passed = others.some((one) => this.swept.includes(one) && one.task.events[0]! < sequence);
    assert.ok(!passed, "a task passes a retry that should go first");
  }

  ended(task: Task, result: Result): void {
    if (result === "failed" && this.#waits) this.#holders.set(task.key, task);
    else this.decided(task);
    for (const sequence of task.events.filter((one) => one <= task.rewoundTo)) {
      assert.ok(!this.#ended.has(sequence), "an event ends twice");
      this.#ended.add(sequence);
    }
  }

  /** An operator has discarded a dead letter, or has queued `retry` for it. */
  decided(letter: Task, retry?: Task): void {
    for (const one of retry?.events ?? []) if (one <= letter.rewoundTo) this.#ended.delete(one);
    if (this.#holders.get(letter.key) !== letter) return;
    if (retry?.key === letter.key) this.#holders.set(letter.key, retry);
    else this.#holders.delete(letter.key);
  }

  rewound(to: number, queue: Queue): void {
    for (const skip of this.skips) skip.upTo = Math.min(skip.upTo, to);
    for (const sequence of this.#ended) if (sequence > to) this.#ended.delete(sequence);
    for (const [key, newest] of this.#newest) this.#newest.set(key, Math.min(newest, to));
    for (const { task } of [...queue.messages, ...queue.letters.values(), ...queue.copies.values()])
      task.rewoundTo = Math.min(to, task.rewoundTo);
  }

  /** Checks that each event has ended, or was skipped and is recorded as `dropped`. */
  drained(dropped: readonly number[]): void {
    const left = this.topic.map((_, at) => at + 1).filter((one) => !this.#ended.has(one));
    assert.ok(
      left.every((one) => this.#isSkipped(one)),
      "an event is lost",
    );
    assert.deepEqual(
      dropped.toSorted((a, b) => a - b),
      left,
    );
  }

  #isSkipped(sequence: number): boolean {
    const own = this.topic[sequence - 1];
    return this.skips.some(({ upTo, key = own }) => sequence <= upTo && key === own);
  }
}
