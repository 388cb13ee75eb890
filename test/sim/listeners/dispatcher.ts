import assert from "node:assert/strict";
import { eventTaskId } from "../../../packages/mesh/src/base/event-task-id.ts";
import {
  Position,
  spanOf,
  type Change,
} from "../../../packages/mesh/src/durable/listeners/position.ts";
import { TaskMachine } from "../../../packages/mesh/src/durable/listeners/task-machine.ts";
import type {
  Finding,
  Move,
  Read,
  TaskInput,
} from "../../../packages/mesh/src/durable/listeners/task-protocol.ts";
import type { Message, Queue } from "./queue.ts";
import type { Referee } from "./referee.ts";

const idOf = (epoch: string, sequence: number) => eventTaskId(`${epoch} ${sequence}`);

/** The product's machine and position, with requests that the schedule delays or fails. */
export class Dispatcher {
  readonly position: Position;
  readonly machine: TaskMachine;
  /** The reads on their way to the broker, and the answers on their way back. */
  readonly reads = new Set<Read>();
  readonly answers = new Set<TaskInput>();
  readonly inputs: TaskInput[] = [];
  readonly #log: Change[];
  readonly #queue: Queue;
  readonly #referee: Referee;
  readonly #findings: Finding[] = [];
  #aside: Message[] = [];

  constructor(log: Change[], queue: Queue, referee: Referee, waitsForLetters: boolean) {
    this.#log = log;
    this.#queue = queue;
    this.#referee = referee;
    this.position = Position.of(log)!;
    this.machine = new TaskMachine(this.position, { waitsForLetters, idOf });
    for (const change of this.position.skipping()) this.#apply(change);
  }

  /** One step, which reads up to `count` events and makes groups of up to `most`. */
  step(now: number, count: number, most: number, movesFail = false): void {
    if (this.inputs.some((one) => one.type === "swept" && one.isWhole))
      this.#referee.swept = this.#aside;
    const { changes, moves, reads } = this.machine.handle(this.inputs.splice(0), now);
    this.#log.push(...changes);
    const { read } = this.position.progress;
    for (const key of this.#referee.topic.slice(read, read + count)) this.#read(key);
    if (this.machine.mayStart) for (const key of this.position.ready) this.#start(key, most);
    if (!movesFail) for (const move of moves) this.#move(move);
    for (const one of reads) this.reads.add(one);
  }

  /** The broker answers a read, or the next `count` lookups of a sweep. */
  serve(read: Read, count: number): void {
    const [queue, { version }, findings] = [this.#queue, read, this.#findings];
    if (read.type === "check")
      this.answers.add({ type: "checked", version, finding: queue.find(read.lookup) });
    else if (read.type === "list") {
      this.#aside = queue.open.filter(({ place }) => place === "aside");
      const listing = queue.list(read.withLetters, read.overdue);
      this.answers.add({ type: "listed", version, listing });
    } else {
      const lookups = read.lookups.slice(findings.length, findings.length + count);
      findings.push(...lookups.map((one) => queue.find(one)));
      if (findings.length < read.lookups.length) return;
      this.answers.add({ type: "swept", version, findings: findings.splice(0), isWhole: true });
    }
    this.reads.delete(read);
  }

  fail(read: Read): void {
    this.reads.delete(read);
    if (read.type === "check") return;
    const findings = this.#findings.splice(0);
    this.answers.add({ type: "swept", version: read.version, findings, isWhole: false });
  }

  receive(answer: TaskInput): void {
    this.answers.delete(answer);
    this.inputs.push(answer);
  }

  #read(key: number): void {
    const read = this.position.progress.read + 1;
    if (!this.position.isSkipped(key, read)) this.#apply(["add", key, [read]]);
    else this.#apply(...this.position.recordDropped(key, [read], "skipped"));
    this.#apply(["progress", { read }]);
  }

  #start(key: number, most: number): void {
    const { keys, progress } = this.position;
    const events = keys.get(key)!.events.slice(0, most);
    const open = { id: idOf(progress.epoch, events[0]!), storedAt: 0 };
    const task = { id: open.id, key, events, rewoundTo: Infinity };
    this.#referee.started(task, this.#queue);
    this.#apply(...this.position.start(key, open, events.length));
    assert.deepEqual(spanOf(keys.get(key)!), [events[0], events.at(-1), events.length]);
    this.machine.track(key, open);
    this.#queue.add(task, "due", true);
  }

  #move(move: Move): void {
    const queue = this.#queue;
    if (move.type === "remove") return queue.purge(move.id, move.upTo);
    const message = queue.open.find(({ task }) => task.id === move.id);
    if (message?.place !== "aside") return;
    if (move.type === "cancel") {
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
