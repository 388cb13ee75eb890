import { KINDS, mapConcurrently, type Envelope } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { dispatcherOf } from "../../base/event-task-id.ts";
import { isTransientWriteError, logBackgroundFailure } from "../../runtime/retry-until-decided.ts";
import { SET_ASIDE, unwrapResult } from "../tasks/message.ts";
import { TaskNotificationFeed } from "../tasks/notifications.ts";
import { taskIdOf } from "./event-tasks.ts";
import type { Position } from "./position.ts";
import { QueueTrimmer } from "./queue-trimmer.ts";
import type { Retries } from "./retries.ts";
import type { AnswerWaker, ListenerSubscription } from "./subscription.ts";
import { takeOverTasks } from "./succession.ts";
import { TaskMachine, type Step } from "./task-machine.ts";
import type { Finding, Move, News, Read, TaskInput } from "./task-protocol.ts";
import { TaskReads } from "./task-reads.ts";

const REQUESTS_AT_ONCE = 32;

/** Connects a task machine to the broker: it collects the inputs, and carries out the outputs. */
export class TaskDriver {
  readonly machine: TaskMachine;
  readonly #subscription: ListenerSubscription;
  readonly #position: Position;
  readonly #retries: Retries;
  readonly #reads: TaskReads;
  readonly #trimmer: QueueTrimmer;
  readonly #answers: AnswerWaker | undefined;
  readonly #onInput: () => void;
  readonly #feed: TaskNotificationFeed;
  readonly #inputs: TaskInput[] = [];

  constructor(
    subscription: ListenerSubscription,
    position: Position,
    retries: Retries,
    onInput: () => void,
  ) {
    const { tasks, contract, capability, name, on } = subscription;
    this.machine = new TaskMachine(position, {
      waitsForLetters: on.afterDeadLetter === "wait",
      idOf: (epoch, sequence, storedAt) => taskIdOf(name, epoch, sequence, storedAt),
    });
    this.#subscription = subscription;
    this.#position = position;
    this.#retries = retries;
    this.#reads = new TaskReads(subscription, retries);
    this.#trimmer = new QueueTrimmer(subscription);
    this.#answers = subscription.watchAnswers?.();
    this.#onInput = onInput;
    this.#feed = new TaskNotificationFeed(tasks.runtime, dispatcherOf(contract.name, capability), {
      received: (envelope) => {
        const whole = unwrapResult(envelope);
        const news = newsOf(whole);
        if (news === "asks") this.#answers?.asks(envelope.id);
        if (news === "continues")
          this.#answers?.rests(envelope.id, (whole.value as { delayMs: number }).delayMs);
        if (news) this.#add({ type: "notified", id: envelope.id, news });
      },
      refused: (id) => this.#add({ type: "notified", id, news: "failed" }),
    });
  }

  tick(): void {
    this.#inputs.push({ type: "tick" });
    void this.#trimmer.trim();
    void this.#answers?.tick();
  }

  /** Notes tasks that one batch has stored between two sequences of the queue. */
  stored(ids: readonly string[], after: number, upTo: number): void {
    this.#trimmer.finished?.stored(ids, after, upTo);
  }

  /** Gives the machine its inputs. They wait for this call, because they change the position. */
  step(): Step {
    const { finished } = this.#trimmer;
    for (const input of this.#inputs)
      if (input.type === "notified" && input.news === "succeeded") finished?.succeeded(input.id);
    this.#trimmer.hurry();
    return this.machine.handle(this.#inputs.splice(0), nowMs());
  }

  /** Finishes a step's moves and begins its reads. Every task in the position must be stored. */
  async carryOut({ moves, reads }: Step): Promise<void> {
    const make = (move: Move) =>
      this.#move(move).catch((err: unknown) => this.#failed(err, move.id));
    if (moves.length > 0) await mapConcurrently(moves, REQUESTS_AT_ONCE, make);
    for (const read of reads) {
      this.#read(read).then(
        (answer) => this.#add(answer),
        (err: unknown) => {
          this.#failed(err);
          if (read.type === "check") return;
          this.#add({ type: "swept", version: read.version, findings: [], isWhole: false });
        },
      );
    }
  }

  close(): void {
    this.#feed.unsubscribe();
  }

  #add(input: TaskInput): void {
    this.#inputs.push(input);
    this.#onInput();
  }

  async #move(move: Move): Promise<void> {
    if (move.type !== "remove") return this.#retries.release(move.id, move.type === "cancel");
    const { store } = this.#subscription.tasks;
    // A stale leader may have shown a result that a retry has removed, so read it with certainty.
    if (await store.certainResult(move.id)) await store.dequeue(move.id, move.upTo);
  }

  async #read(read: Read): Promise<TaskInput> {
    const { version } = read;
    if (read.type === "check")
      return { type: "checked", version, finding: await this.#reads.find(read.lookup) };
    if (read.type === "list") {
      const { scheduled, ...listing } = await this.#reads.list(read.withLetters, read.overdue);
      this.#answers?.listed(scheduled);
      return { type: "listed", version, listing };
    }
    await takeOverTasks(this.#subscription, this.#position, read.missing);
    const findings: Finding[] = [];
    let isWhole = true;
    await mapConcurrently(read.lookups, REQUESTS_AT_ONCE, async (lookup) => {
      try {
        if (isWhole) findings.push(await this.#reads.find(lookup));
      } catch (err) {
        this.#failed(err, lookup.id);
        // A task that can never be read must not hold up the others.
        if (isTransientWriteError(err)) isWhole = false;
      }
    });
    return { type: "swept", version, findings, isWhole };
  }

  #failed(err: unknown, task?: string): void {
    const { tasks, name } = this.#subscription;
    const text = "tasks of events wait until the next sweep";
    logBackgroundFailure(tasks.runtime.log, { err, subscription: name, task }, text);
  }
}

function newsOf(envelope: Envelope): News | undefined {
  const { kind, name } = envelope;
  if (kind === KINDS.response) return "succeeded";
  if (kind === KINDS.error) return "failed";
  if (name === SET_ASIDE) return "set-aside";
  if (name !== "retried") return undefined;
  const { error } = envelope.value as { error: { code: string } };
  return error.code === "INPUT_REQUIRED" ? "asks" : "continues";
}
