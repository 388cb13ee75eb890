import * as fc from "fast-check";
import { assert, expect, test } from "vitest";
import { Position, hasTurn, spanOf, type Change } from "./position.ts";

const KEYS = [1, 2, 3];
const origin = { stream: "s", subject: "s.*", filtered: false };
const BEGIN: Change = ["begin", { ...origin, epoch: "0", read: 0, readAt: 0, expired: 0 }];

interface Task {
  readonly id: string;
  readonly key: number;
  readonly events: readonly number[];
  readonly epoch: string;
}

/** A topic, a queue and dead letters around a position. It uses the position as a dispatcher and an operator do. */
class World {
  /** The key of each event. Its sequence is its index plus one. */
  readonly topic: number[] = [];
  readonly log: Change[] = [BEGIN];
  position = Position.of(this.log)!;
  /** The queued tasks, with whether each may run. */
  readonly queue = new Map<Task, boolean>();
  readonly letters: Task[] = [];
  /** How each event has ended since it was last rewound. */
  readonly ends = new Map<number, "handled" | "skipped" | "dead" | "discarded">();
  readonly skips: { upTo: number; key?: number }[] = [];
  isPaused = false;
  #epoch = 0;
  #ids = 0;
  /** The newest event that each key has started since the last rewind, retries aside. */
  readonly #newest = new Map<number, number>();
  readonly #rewound = new Map<Task, number>();
  readonly #waits: boolean;

  constructor(waits: boolean) {
    this.#waits = waits;
  }

  apply(...changes: Change[]): void {
    for (const change of changes) this.position.apply(change);
    this.log.push(...structuredClone(changes));
  }

  /** One step of a dispatcher, which reads up to `count` events and makes groups of up to `most`. */
  dispatch(count: number, most: number): void {
    const { position } = this;
    for (const change of position.skipping()) this.apply(change);
    this.#follow();
    for (let n = 0; n < count && position.progress.read < this.topic.length; n++) {
      const read = position.progress.read + 1;
      const key = this.topic[read - 1]!;
      if (!position.isSkipped(key, read)) this.apply(["add", key, [read]]);
      else this.apply(...position.recordDropped(key, [read], "skipped"));
      this.apply(["progress", { read }]);
    }
    for (const key of Array.from(position.ready)) this.#start(key, most);
    for (const [task, mayRun] of this.queue) {
      if (mayRun || !hasTurn(this.#entryOf(task)?.[1].task)) continue;
      if (this.#isRewound(task)) this.queue.delete(task);
      else this.queue.set(task, true);
    }
  }

  /** Ends the entries of finished tasks, and lists the retries. */
  #follow(): void {
    const queued = new Set([...this.queue.keys()].map(({ id }) => id));
    for (const [entry, { task }] of Array.from(this.position.keys)) {
      if (!task || queued.has(task.id)) continue;
      const letter = this.letters.find(({ id }) => id === task.id);
      if (!this.#waits || !letter || this.#isRewound(letter)) this.apply(["end", entry, 1]);
    }
    for (const task of this.queue.keys()) {
      if (this.#entryOf(task)) continue;
      this.apply(...this.position.retry(task.key, task.events[0]!, { id: task.id, storedAt: 0 }));
    }
  }

  #start(key: number, most: number): void {
    const retry = this.position.startRetry(key);
    if (retry?.[0] === "task") {
      const waiting = [...this.queue.keys()].filter((task) => task.key === key);
      const oldest = Math.min(...waiting.map(({ events }) => events[0]!));
      assert.deepEqual(this.position.keys.get(retry[1])!.events, [oldest]);
      return this.apply(retry);
    }
    const events = this.position.keys.get(key)!.events.slice(0, most);
    const task = { id: `t${this.#ids++}`, key, events, epoch: this.position.progress.epoch };
    for (const sequence of events) {
      assert.isAbove(sequence, this.#newest.get(key) ?? 0);
      assert.deepEqual(this.#isSkipped(sequence), false);
      this.#newest.set(key, sequence);
    }
    this.apply(...this.position.start(key, { id: task.id, storedAt: 0 }, events.length));
    this.queue.set(task, true);
    assert.deepEqual(spanOf(this.position.keys.get(key)!), [
      events[0]!,
      events.at(-1)!,
      events.length,
    ]);
  }

  end(at: number, as: "handled" | "dead"): void {
    const task = pick(this.runnable, at);
    if (task === undefined || this.isPaused) return;
    this.queue.delete(task);
    if (as === "dead") this.letters.push(task);
    this.#ended(task, as);
  }

  decide(at: number, how: "retry" | "correct" | "discard"): void {
    const letter = pick(this.letters, at);
    if (letter === undefined) return;
    this.letters.splice(this.letters.indexOf(letter), 1);
    if (how === "discard") return this.#ended(letter, "discarded");
    const task = how === "retry" ? letter : { ...letter, id: `t${this.#ids++}`, epoch: "edited" };
    this.#rewound.set(task, this.#rewound.get(letter) ?? Infinity);
    for (const sequence of this.#ownEvents(task)) this.ends.delete(sequence);
    this.queue.set(task, false);
  }

  skip(back: number, key: number | undefined): void {
    const skip = { upTo: Math.max(0, this.topic.length - back), ...(key && { key }) };
    this.skips.push({ ...skip });
    this.apply(["skip", skip]);
  }

  rewind(back: number): void {
    const to = Math.max(0, this.topic.length - back);
    this.apply(["rewind", to, String(++this.#epoch)]);
    for (const skip of this.skips) skip.upTo = Math.min(skip.upTo, to);
    for (const sequence of this.ends.keys()) if (sequence > to) this.ends.delete(sequence);
    for (const [key, newest] of this.#newest) this.#newest.set(key, Math.min(newest, to));
    for (const task of [...this.queue.keys(), ...this.letters])
      this.#rewound.set(task, Math.min(to, this.#rewound.get(task) ?? Infinity));
  }

  /** Another host takes over, from the whole log or from a snapshot. */
  changeOwner(compacts: boolean): void {
    if (compacts) this.log.splice(0, Infinity, ...structuredClone([...this.position.snapshot()]));
    const next = Position.of(structuredClone(this.log))!;
    assert.deepEqual(next, this.position);
    this.position = next;
  }

  get runnable(): Task[] {
    return [...this.queue].flatMap(([task, mayRun]) => (mayRun ? task : []));
  }

  /** Lets everything end, and checks that no event is left over. */
  finish(): void {
    this.isPaused = false;
    for (let rounds = 0; rounds < 500; rounds++) {
      this.dispatch(1_000, 3);
      if (this.position.keys.size === 0) break;
      if (this.runnable.length > 0) this.end(0, "handled");
      else this.decide(0, "discard");
    }
    assert.deepEqual([this.position.open, this.position.started, this.queue.size], [0, 0, 0]);
    const lost = this.topic.map((_, at) => at + 1);
    assert.deepEqual(
      lost.filter((one) => !this.ends.has(one) && !this.#isSkipped(one)),
      [],
    );
    const dropped = this.position.dropped.records.flatMap(([, , sequences]) => sequences);
    assert.sameMembers(
      dropped,
      lost.filter((one) => !this.ends.has(one)),
    );
  }

  #ended(task: Task, as: "handled" | "dead" | "discarded"): void {
    for (const sequence of this.#ownEvents(task)) {
      assert.deepEqual(this.ends.get(sequence), as === "discarded" ? "dead" : undefined);
      this.ends.set(sequence, as);
    }
  }

  /** The events of a task that no rewind has gone back over. */
  #ownEvents(task: Task): number[] {
    return task.events.filter((sequence) => sequence <= (this.#rewound.get(task) ?? Infinity));
  }

  #isSkipped(sequence: number): boolean {
    const own = this.topic[sequence - 1];
    return this.skips.some(({ upTo, key = own }) => sequence <= upTo && key === own);
  }

  #isRewound({ events, epoch }: Task): boolean {
    return this.position.epochsRewoundOver(events[0]!).includes(epoch);
  }

  #entryOf({ id }: Task) {
    return [...this.position.keys].find(([, { task }]) => task?.id === id);
  }
}

function pick<T>(all: readonly T[], at: number): T | undefined {
  return all[at % all.length];
}

type Step = (world: World) => unknown;

function step<T extends unknown[]>(
  name: string,
  weight: number,
  run: (world: World, ...values: T) => unknown,
  ...values: { [K in keyof T]: fc.Arbitrary<T[K]> }
) {
  const arbitrary = fc.tuple<T>(...values).map((given): Step => {
    const toString = () => `${name}(${given.join()})`;
    return Object.assign((world: World) => run(world, ...given), { toString });
  });
  return { weight, arbitrary };
}

const [key, index] = [fc.constantFrom(...KEYS), fc.nat(5)];
const steps = fc.oneof(
  step("publish", 10, (world, one) => world.topic.push(one), key),
  step("dispatch", 8, (world, count) => world.dispatch(count, 1), index),
  step("gather", 4, (world, count) => world.dispatch(count, 3), index),
  step("succeed", 3, (world, at) => world.end(at, "handled"), index),
  step("fail", 7, (world, at) => world.end(at, "dead"), index),
  step("retry", 3, (world, at) => world.decide(at, "retry"), index),
  step("correct", 1, (world, at) => world.decide(at, "correct"), index),
  step("discard", 1, (world, at) => world.decide(at, "discard"), index),
  step(
    "skip",
    1,
    (world, back, one) => world.skip(back, one),
    index,
    fc.option(key, { nil: undefined, freq: 2 }),
  ),
  step("rewind", 1, (world, back) => world.rewind(back), fc.nat(10)),
  step("pause", 1, (world, is) => (world.isPaused = is), fc.boolean()),
  step("changeOwner", 2, (world, compacts) => world.changeOwner(compacts), fc.boolean()),
);

test("under any schedule a key has one task that may run, and each event ends once", () => {
  const schedules = fc.array(steps, { maxLength: 150, size: "max" });
  const holds = fc.property(fc.boolean(), schedules, (waits, schedule) => {
    const world = new World(waits);
    for (const one of schedule) {
      one(world);
      const keys = world.runnable.map((task) => task.key);
      expect(keys).toEqual([...new Set(keys)]);
    }
    world.finish();
  });
  const { PLEXUS_SIM_SEED: seed = 1, PLEXUS_SIM_SCHEDULES: runs = 300 } = process.env;
  fc.assert(holds, { seed: Number(seed), numRuns: Number(runs) });
});
