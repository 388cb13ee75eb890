import assert from "node:assert/strict";
import { seededRandom } from "@plexus/testing";
import { expect, test, vi } from "vitest";
import { editedTaskId } from "../../packages/mesh/src/base/event-task-id.ts";
import { Position, type Change } from "../../packages/mesh/src/durable/listeners/position.ts";
import { BEGIN, Dispatcher } from "./listeners/dispatcher.ts";
import { Queue, type Task } from "./listeners/queue.ts";
import { Referee } from "./listeners/referee.ts";

const STEPS = 2_500;
const MAX_REWINDS = 30; // a position remembers 32

/** A listener with its hosts and an operator, under the schedule of one seed. */
class World {
  readonly #random: () => number;
  readonly #waits: boolean;
  readonly #keys: number;
  readonly #log: Change[] = [BEGIN];
  readonly #referee: Referee;
  readonly #queue = new Queue((task, result) => this.#referee.ended(task, result));
  #dispatcher: Dispatcher;
  /** The writes that remain of each retry of a dead letter, by its id. */
  readonly #retries = new Map<string, (() => unknown)[]>();
  #epoch = 0;

  constructor(seed: number, waits: boolean) {
    this.#random = seededRandom(seed);
    this.#waits = waits;
    this.#keys = this.#upTo(3);
    this.#referee = new Referee(waits);
    this.#dispatcher = new Dispatcher(this.#log, this.#queue, this.#referee, waits);
  }

  /** Each seed weighs the steps in its own way, so that some of them are very late or absent. */
  async run(): Promise<void> {
    const steps = [...this.#work(), ...this.#faults(), ...this.#operations()];
    const weighted = steps.flatMap(([weight, step]) =>
      Array.from({ length: Math.round(weight * this.#random()) }, () => step),
    );
    for (let n = 0; n < STEPS; n++) await this.#any(weighted, (step) => step());
  }

  #work(): [weight: number, step: () => unknown][] {
    const queue = this.#queue;
    const work = (outcome: Parameters<Queue["work"]>[1]) => () =>
      this.#any(queue.messages, (one) => queue.work(one, outcome));
    return [
      [8, () => this.#referee.topic.push(this.#upTo(this.#keys))],
      [60, () => this.#dispatcher.step(this.#upTo(4), this.#upTo(2))],
      [20, () => this.#tick(this.#upTo(8_000))],
      [40, () => this.#any(this.#dispatcher.broker.requests, (one) => one.serve())],
      [80, () => this.#any(this.#dispatcher.broker.requests, (one) => one.answer())],
      [40, () => this.#answerSome()],
      [20, () => this.#notify(false)],
      [20, work("succeeded")],
      [60, work("failed")],
      [3, work("asks")],
      [3, work("continues")],
    ];
  }

  #faults(): [weight: number, step: () => unknown][] {
    return [
      [8, () => this.#notify(true)],
      [3, () => this.#queue.news.pop()],
      [6, () => this.#any(this.#dispatcher.broker.requests, (one) => one.fail())],
      [
        2,
        () => this.#any(this.#retries, ([id, left]) => left.length > 1 && this.#retries.delete(id)),
      ],
      [3, () => this.#queue.crash(this.#upTo(5), this.#random() < 0.5)],
      [2, () => this.#takeOver()],
      [2, () => (this.#dispatcher.dies = "before the task")],
      [2, () => (this.#dispatcher.dies = "after the task")],
      [8, () => this.#dispatcher.isDead && this.#takeOver()],
    ];
  }

  #operations(): [weight: number, step: () => unknown][] {
    const queue = this.#queue;
    return [
      [20, () => this.#decide((task) => task)],
      [60, () => this.#any(this.#retries.keys(), (id) => this.#continueRetry(id, this.#upTo(5)))],
      [5, () => this.#decide((task) => correct(task))],
      [5, () => this.#decide((task) => correct(task, this.#upTo(this.#keys)))],
      [2, () => this.#decide(() => undefined)],
      [2, () => this.#any(queue.open, ({ task }) => queue.end(task, "canceled"))],
      [1, () => this.#skip()],
      [1, () => this.#rewind()],
    ];
  }

  /** Ends the faults. Every key must then drain, although no further notification arrives. */
  async drain(): Promise<void> {
    this.#dispatcher.dies = undefined;
    if (this.#dispatcher.isDead) this.#takeOver();
    const [queue, dispatcher] = [this.#queue, this.#dispatcher];
    const { position, driver } = dispatcher;
    const finishRetries = () => this.#retries.forEach((_, id) => this.#continueRetry(id, Infinity));
    finishRetries();
    const left = () =>
      position.open + queue.messages.size + this.#referee.topic.length - position.progress.read;
    for (let rounds = 0; left() > 0; rounds++) {
      assert.ok(rounds < 2_000, "a key does not drain");
      this.#tick(5_000);
      await dispatcher.step(1_000, 20);
      await dispatcher.answerAll();
      for (const message of queue.messages) queue.work(message, "succeeded");
      this.#decide((task) => (this.#random() < 0.5 ? task : undefined));
      finishRetries();
    }
    assert.deepEqual([position.started, driver.machine.inactive], [0, 0]);
    this.#referee.drained(position.dropped.records.flatMap(([, , sequences]) => sequences));
  }

  #tick(ms: number): void {
    vi.advanceTimersByTime(ms);
    this.#dispatcher.driver.tick();
  }

  /** Answers a few requests in a row, since a lookup takes up to twenty. */
  async #answerSome(): Promise<void> {
    for (let left = this.#upTo(12); left > 0; left--)
      await this.#any(this.#dispatcher.broker.requests, (one) => one.answer());
  }

  #notify(repeats: boolean): void {
    const { news } = this.#queue;
    this.#any(news, (one) => {
      if (!repeats) news.splice(news.indexOf(one), 1);
      this.#dispatcher.broker.notify(one.id, one.news);
    });
  }

  #decide(retryOf: (letter: Task) => Task | undefined): void {
    const queue = this.#queue;
    this.#any(new Map([...queue.copies, ...queue.letters]), ([id, letter]) => {
      if (queue.last(id) || this.#retries.has(id)) return; // refused while the task is queued
      const retry = retryOf(letter.task);
      const decided = () => this.#referee.decided(letter.task, retry);
      if (retry) {
        this.#retries.set(id, queue.retrying(letter, retry, decided));
        return this.#continueRetry(id, 1);
      }
      queue.letters.delete(id);
      queue.copies.delete(id);
      return decided();
    });
  }

  #continueRetry(id: string, count: number): void {
    const writes = this.#retries.get(id)!;
    for (const write of writes.splice(0, count)) write();
    if (writes.length === 0) this.#retries.delete(id);
  }

  #skip(): void {
    const skip = { upTo: this.#recent(), ...(this.#random() < 0.5 && { key: 1 }) };
    this.#referee.skips.push({ ...skip });
    this.#takeOver(["skip", skip]);
  }

  #rewind(): void {
    if (this.#epoch === MAX_REWINDS) return;
    const to = this.#recent();
    this.#referee.rewound(to, this.#queue);
    this.#takeOver(["rewind", to, String(++this.#epoch)]);
  }

  /** A new dispatcher reads the whole log or a snapshot, with an operator's changes. */
  #takeOver(...changes: Change[]): void {
    const { position } = this.#dispatcher;
    if (this.#random() < 0.5) this.#log.splice(0, Infinity, ...position.snapshot());
    assert.deepEqual(Position.of(this.#log), position);
    this.#log.push(...changes);
    this.#dispatcher = new Dispatcher(this.#log, this.#queue, this.#referee, this.#waits);
  }

  #recent(): number {
    return Math.max(0, this.#referee.topic.length + 1 - this.#upTo(10));
  }

  #upTo(most: number): number {
    return 1 + Math.floor(this.#random() * most);
  }

  #any<T>(among: Iterable<T>, use: (one: T) => unknown): unknown {
    const all = [...among];
    return all.length > 0 && use(all[this.#upTo(all.length) - 1]!);
  }
}

test.each(["continue", "wait"])(
  "with afterDeadLetter: %s, a key runs one task at a time and in order, and drains after faults",
  async (mode) => {
    vi.useFakeTimers({ toFake: ["performance"] });
    const { PLEXUS_SIM_SEED: only, PLEXUS_SIM_SCHEDULES: runs = 100 } = process.env;
    const seeds = only ? [Number(only)] : Array.from({ length: Number(runs) }, (_, at) => at + 1);
    const broken: string[] = [];
    for (const seed of seeds) {
      try {
        const world = new World(seed, mode === "wait");
        await world.run();
        await world.drain();
      } catch (error) {
        broken.push(`seed ${seed}: ${String(error)}`);
      }
    }
    expect(broken.slice(0, 10)).toEqual([]);
  },
  600_000,
);

function correct(parent: Task, key = parent.key) {
  return { ...parent, id: editedTaskId(parent.id), key, parent };
}
