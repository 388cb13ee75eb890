import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { taskIdOf } from "../../../packages/mesh/src/durable/listeners/event-tasks.ts";
import {
  Position,
  spanOf,
  type Change,
} from "../../../packages/mesh/src/durable/listeners/position.ts";
import type { Retries } from "../../../packages/mesh/src/durable/listeners/retries.ts";
import type { AnswerWaker } from "../../../packages/mesh/src/durable/listeners/subscription.ts";
import { TaskDriver } from "../../../packages/mesh/src/durable/listeners/task-driver.ts";
import type {
  Retry,
  TaskInput,
} from "../../../packages/mesh/src/durable/listeners/task-protocol.ts";
import {
  confirm,
  mayBeUnconfirmed,
  unconfirm,
  unconfirmedTasks,
} from "../../../packages/mesh/src/durable/listeners/unconfirmed-tasks.ts";
import { Broker, type Queued } from "./broker.ts";
import type { Message, Queue } from "./queue.ts";
import type { Referee } from "./referee.ts";

const origin = { stream: "s", subject: "s.*", filtered: false };
/** The first entry of a position's log. */
export const BEGIN: Change = ["begin", { ...origin, epoch: "0", read: 0, readAt: 0, expired: 0 }];

/** The product's driver, machine and position, with requests that the schedule delays or fails. */
export class Dispatcher {
  readonly position: Position;
  readonly broker: Broker;
  readonly driver: TaskDriver;
  /** The inputs that the driver has given to the machine. */
  readonly inputs: TaskInput[] = [];
  /** How often the driver has announced an input. */
  wakes = 0;
  /** If set, the dispatcher dies at its next lone task, before it has confirmed that. */
  dies: "before the task" | "after the task" | undefined;
  isDead = false;
  readonly #log: Change[];
  readonly #queue: Queue;
  readonly #referee: Referee;
  #aside: Message[] = [];
  #isMoving = false;

  constructor(
    log: Change[],
    queue: Queue,
    referee: Referee,
    waitsForLetters: boolean,
    waker?: AnswerWaker,
  ) {
    this.#log = log;
    this.#queue = queue;
    this.#referee = referee;
    this.position = Position.of(log)!;
    const missing = [...unconfirmedTasks(this.position)].filter(([, id]) => !queue.knows(id));
    log.push(...confirm(this.position, new Set(missing.map(([key]) => key))));
    const broker = (this.broker = new Broker(queue, waitsForLetters));
    broker.onList = () => (this.#aside = queue.open.filter(({ place }) => place === "aside"));
    const retries: Pick<Retries, "read" | "release"> = {
      read: async (queued) => {
        const { message } = queued as Queued;
        return message.hasTurn ? undefined : broker.request("key", () => retryOf(message));
      },
      release: (id, cancels) => broker.request(`release ${id}`, () => this.#release(id, cancels)),
    };
    const subscription = { ...broker.subscription, ...(waker && { watchAnswers: () => waker }) };
    this.driver = new TaskDriver(
      subscription,
      this.position,
      retries as Retries,
      () => this.wakes++,
    );
    this.#watchInputs();
    for (const change of this.position.skipping()) this.#apply(change);
  }

  /**
   * One step, which reads up to `count` events and makes groups of up to `most`. As in the product,
   * none begins before the moves of the previous one have ended.
   */
  async step(count: number, most: number): Promise<void> {
    if (this.#isMoving || this.isDead) return;
    const step = this.driver.step();
    this.#log.push(...step.changes);
    const { read } = this.position.progress;
    for (const key of this.#referee.topic.slice(read, read + count)) this.#read(key);
    if (this.driver.machine.mayStart) for (const key of this.position.ready) this.#start(key, most);
    if (this.isDead || step.moves.length + step.reads.length === 0) return;
    this.#isMoving = true;
    // A rejection would end the product's dispatcher. Here, it keeps the keys from draining.
    this.driver.carryOut(step).then(
      () => (this.#isMoving = false),
      () => undefined,
    );
    await setImmediate();
  }

  /** Answers the requests in their order, and those that follow from them. */
  async answerAll(): Promise<void> {
    for (const request of this.broker.requests) await request.answer();
  }

  #watchInputs(): void {
    const { machine } = this.driver;
    const handle = machine.handle.bind(machine);
    machine.handle = (inputs, now) => {
      this.inputs.push(...inputs);
      if (inputs.some((one) => one.type === "swept" && one.isWhole))
        this.#referee.swept = this.#aside;
      return handle(inputs, now);
    };
  }

  #read(key: number): void {
    const read = this.position.progress.read + 1;
    if (!this.position.isSkipped(key, read)) this.#apply(["add", key, [read]]);
    else this.#apply(...this.position.recordDropped(key, [read], "skipped"));
    this.#apply(["progress", { read }]);
  }

  #start(key: number, most: number): void {
    if (this.isDead) return;
    const { keys, progress } = this.position;
    const events = keys.get(key)!.events.slice(0, most);
    const id = taskIdOf(this.broker.subscription.name, progress.epoch, events[0]!, 0);
    const open = { id, storedAt: 0 };
    const task = { id, key, events, rewoundTo: Infinity };
    this.#apply(...this.position.start(key, open, events.length));
    assert.deepEqual(spanOf(keys.get(key)!), [events[0], events.at(-1), events.length]);
    this.driver.machine.track(key, open);
    const isLone = events.length === 1 && mayBeUnconfirmed(this.position, key);
    if (isLone) this.#apply(...unconfirm(this.position, key));
    this.isDead = isLone && this.dies !== undefined;
    if (this.isDead && this.dies === "before the task") return;
    this.#referee.started(task, this.#queue);
    this.#queue.add(task, "due", true);
    if (!this.isDead) this.#log.push(...confirm(this.position));
  }

  #release(id: string, cancels: boolean): void {
    const queue = this.#queue;
    const message = queue.open.find(({ task }) => task.id === id);
    if (message?.place !== "aside") return;
    if (cancels) {
      assert.ok(message.task.events[0]! > message.task.rewoundTo, "a retry is canceled");
      return queue.end(message.task, "canceled");
    }
    this.#referee.released(message.task, queue);
    queue.move(message, "due", true);
  }

  #apply(...changes: Change[]): void {
    for (const change of changes) this.position.apply(change);
    this.#log.push(...changes);
  }
}

function retryOf({ task: { id, key, events, parent }, place }: Message): Retry {
  const task = { id, storedAt: 0 };
  return { key, sequence: events[0]!, task, parent: parent?.id, isAside: place === "aside" };
}
