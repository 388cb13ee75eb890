import assert from "node:assert/strict";
import { seededRandom } from "@plexus/testing";
import { expect, test } from "vitest";
import { editedTaskId } from "../../packages/mesh/src/base/event-task-id.ts";
import { Position, type Change } from "../../packages/mesh/src/durable/listeners/position.ts";
import { Dispatcher } from "./listeners/dispatcher.ts";
import { Queue, type Task } from "./listeners/queue.ts";
import { Referee } from "./listeners/referee.ts";

const STEPS = 1_500;
const MAX_REWINDS = 30; // a position remembers 32
const origin = { stream: "s", subject: "s.*", filtered: false };

/** A listener with its hosts and an operator, under the schedule of one seed. */
class World {
  readonly #random: () => number;
  readonly #waits: boolean;
  readonly #keys: number;
  readonly #log: Change[] = [["begin", { ...origin, epoch: "0", read: 0, readAt: 0, expired: 0 }]];
  readonly #referee: Referee;
  readonly #queue = new Queue((task, result) => this.#referee.ended(task, result));
  #dispatcher: Dispatcher;
  #now = 0;
  #epoch = 0;

  constructor(seed: number, waits: boolean) {
    this.#random = seededRandom(seed);
    this.#waits = waits;
    this.#keys = this.#upTo(3);
    this.#referee = new Referee(waits);
    this.#dispatcher = new Dispatcher(this.#log, this.#queue, this.#referee, waits);
  }

  /** Each seed weighs the steps in its own way, so that some of them are very late or absent. */
  run(): void {
    const steps = [...this.#work(), ...this.#faults(), ...this.#operations()];
    const weighted = steps.flatMap(([weight, step]) =>
      Array.from({ length: Math.round(weight * this.#random()) }, () => step),
    );
    for (let n = 0; n < STEPS; n++) this.#any(weighted, (step) => step());
  }

  #work(): [weight: number, step: () => unknown][] {
    const queue = this.#queue;
    const work = (outcome: Parameters<Queue["work"]>[1]) => () =>
      this.#any(queue.messages, (one) => queue.work(one, outcome));
    const serve = () => this.#any(this.#dispatcher.reads, (one) => this.#dispatcher.serve(one, 2));
    return [
      [8, () => this.#referee.topic.push(this.#upTo(this.#keys))],
      [60, () => this.#dispatcher.step(this.#now, this.#upTo(4), this.#upTo(2))],
      [20, () => this.#tick(this.#upTo(8_000))],
      [60, serve],
      [40, () => this.#any(this.#dispatcher.answers, (one) => this.#dispatcher.receive(one))],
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
      [3, () => this.#any(this.#dispatcher.reads, (one) => this.#dispatcher.fail(one))],
      [4, () => this.#dispatcher.step(this.#now, 1, 1, true)],
      [3, () => this.#queue.crash(this.#upTo(5), this.#random() < 0.5)],
      [2, () => this.#takeOver()],
    ];
  }

  #operations(): [weight: number, step: () => unknown][] {
    const queue = this.#queue;
    return [
      [20, () => this.#decide((task) => task)],
      [5, () => this.#decide((task) => correct(task))],
      [5, () => this.#decide((task) => correct(task, this.#upTo(this.#keys)))],
      [2, () => this.#decide(() => undefined)],
      [2, () => this.#any(queue.open, ({ task }) => queue.end(task, "canceled"))],
      [1, () => this.#skip()],
      [1, () => this.#rewind()],
    ];
  }

  /** Ends the faults. Every key must then drain, although no further notification arrives. */
  drain(): void {
    const [queue, dispatcher] = [this.#queue, this.#dispatcher];
    const { position, machine } = dispatcher;
    const left = () =>
      position.open + queue.messages.size + this.#referee.topic.length - position.progress.read;
    for (let rounds = 0; left() > 0; rounds++) {
      assert.ok(rounds < 2_000, "a key does not drain");
      this.#tick(5_000);
      dispatcher.step(this.#now, 1_000, 20);
      for (const read of dispatcher.reads) dispatcher.serve(read, Infinity);
      for (const answer of dispatcher.answers) dispatcher.receive(answer);
      for (const message of queue.messages) queue.work(message, "succeeded");
      this.#decide((task) => (this.#random() < 0.5 ? task : undefined));
    }
    assert.deepEqual([position.started, machine.inactive], [0, 0]);
    this.#referee.drained(position.dropped.records.flatMap(([, , sequences]) => sequences));
  }

  #tick(ms: number): void {
    this.#now += ms;
    this.#dispatcher.inputs.push({ type: "tick" });
  }

  #notify(repeats: boolean): void {
    const { news } = this.#queue;
    this.#any(news, (one) => {
      if (!repeats) news.splice(news.indexOf(one), 1);
      this.#dispatcher.inputs.push({ type: "notified", ...one });
    });
  }

  #decide(retryOf: (letter: Task) => Task | undefined): void {
    const queue = this.#queue;
    this.#any(queue.letters.values(), ({ task }) => {
      if (queue.last(task.id)) return; // a retry is refused while the task is queued
      const retry = retryOf(task);
      queue.letters.delete(task.id);
      this.#referee.decided(task, retry);
      if (retry === undefined) return;
      queue.results.delete(retry.id);
      queue.add(retry, "due", false);
    });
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

  #any<T>(among: Iterable<T>, use: (one: T) => unknown): void {
    const all = [...among];
    if (all.length > 0) use(all[this.#upTo(all.length) - 1]!);
  }
}

test.each(["continue", "wait"])(
  "with afterDeadLetter: %s, a key runs one task at a time and in order, and drains after faults",
  (mode) => {
    const { PLEXUS_SIM_SEED: only, PLEXUS_SIM_SCHEDULES: runs = 100 } = process.env;
    const seeds = only ? [Number(only)] : Array.from({ length: Number(runs) }, (_, at) => at + 1);
    const broken = seeds.flatMap((seed) => {
      try {
        const world = new World(seed, mode === "wait");
        world.run();
        world.drain();
        return [];
      } catch (error) {
        return `seed ${seed}: ${String(error)}`;
      }
    });
    expect(broken.slice(0, 10)).toEqual([]);
  },
  600_000,
);

function correct(parent: Task, key = parent.key) {
  return { ...parent, id: editedTaskId(parent.id), key, parent };
}
