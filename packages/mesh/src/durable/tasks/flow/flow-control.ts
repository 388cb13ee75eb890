import {
  canceledError,
  isMeshError,
  settledWithin,
  type Envelope,
  type NextAttempt,
  type MeshError,
} from "@plexus/core";
import { logBackgroundFailure } from "../../../runtime/retry-until-decided.ts";
import { brokerTime } from "../../../transport/jetstream/broker-time.ts";
import type { Delivery } from "../../../transport/pulling/delivery.ts";
import {
  isOfTenant,
  parkedLane,
  addressOf,
  type TaskAddress,
} from "../../../transport/tasks/task-lane.ts";
import { DEBOUNCED, FLOW, HISTORY, RECHECK, TURN, deadlineOf, carriedHeaders } from "../message.ts";
import { requeueSubject } from "../placement.ts";
import { supersede } from "../requeue.ts";
import { nowMs } from "../../../base/clock.ts";
import { UNLIMITED, formatTicket, keyOf, ticketOf, type Ticket } from "./key.ts";
import { Keys, type FlowOwner } from "./keys.ts";
import { SlotLending, type Parent } from "./slot-lending.ts";
import type { Verdict } from "./slots.ts";
import type { KeyAddress } from "./record.ts";
import { Sweep } from "./sweep.ts";
import { keyHold } from "../../../base/drain-limits.ts";

/** The parts of a task's execution that flow control uses. */
export interface FlowRun extends Parent {
  readonly address: TaskAddress;
  readonly delivered: Delivery;
  readonly ownership: {
    readonly released: boolean;
    done(task: "requeued"): void;
    abandon(): void;
    leaveQueued(next: NextAttempt): Promise<void>;
  };
  cancel(reason: MeshError): void;
}

/** The broker redelivers a task that waits for its flow key after this time, in case no host with flow control is left to wake it. */
const PARKED_MS = { untilEnded: 86_400_000, perAttempt: 600_000 };
const NO_ROOM: NextAttempt = { delayMs: 500, attempt: 1, refusals: { postponed: 1, since: 0 } };

/** Starts a worker's tasks only as their flow keys' limits allow. A task that must wait goes back to the broker, and holds no slot. */
export class FlowControl {
  readonly sweep: Sweep;
  readonly #owner: FlowOwner;
  readonly #keys: Keys;
  readonly #lending: SlotLending;
  /**
   * The flow-control key of each execution that has asked to start. Null if the task went back to the broker, keeping any key slot it has.
   */
  readonly #asked = new WeakMap<FlowRun, KeyAddress | null>();
  readonly #limited: ReadonlySet<string>;

  constructor(owner: FlowOwner, capabilities: Iterable<string>) {
    this.#owner = owner;
    this.#keys = new Keys(owner);
    this.#lending = new SlotLending(this.#keys);
    this.#limited = new Set([...capabilities].filter((one) => this.#keys.rule(one) !== UNLIMITED));
    this.sweep = new Sweep(this.#keys, this.#limited.size > 0);
  }

  /**
   * Asks whether an execution may start. Resolves with false if the task was sent back to wait in the broker. Cancels the execution if the
   * task is dropped. Returns undefined if no limit applies. Throws `INVALID_INPUT` if the input lacks a part of the flow key.
   */
  admit(run: FlowRun, task: Envelope, input: unknown): Promise<boolean> | undefined {
    const { delivered, address } = run;
    const held = ticketOf(delivered);
    if (held === undefined && !this.#limited.has(address.capability)) return undefined;
    const rule = this.#keys.rule(address.capability);
    if (rule.perAttempt && !(isOfTenant(address.tenant) && (held || this.#allObey(address))))
      return undefined;
    const ticket = held ?? {
      key: keyOf(rule, task, address.tenant, input),
      order: delivered.sequence,
      stage: delivered.header(HISTORY) || delivered.header(TURN) === DEBOUNCED ? "through" : "new",
    };
    return this.#admit(run, task, ticket).catch(async (err: unknown) => {
      if (isMeshError(err, "LIMIT_EXCEEDED")) await run.ownership.leaveQueued(NO_ROOM);
      else run.ownership.abandon();
      logBackgroundFailure(
        this.#owner.services.runtime.log,
        { err, task: run.id },
        "a task cannot begin",
      );
      return false;
    });
  }

  /** Returns the `flow` key against whose concurrency limit an execution counts, if there is one. */
  keyOf(run: FlowRun): string | undefined {
    const address = this.#asked.get(run);
    return address && !this.#keys.rule(address.capability).perAttempt ? address.key : undefined;
  }

  /** Gives a canceled or timed-out handler time to return, so that the key's next task does not run concurrently with it. */
  outlast(run: FlowRun, handling: unknown): Promise<unknown> | undefined {
    const address = this.#asked.get(run);
    if (!address || this.#keys.rule(address.capability).perAttempt) return undefined;
    return settledWithin(Promise.allSettled([handling]), keyHold.ms);
  }

  /** Call before the ack. Frees the task's slot in its flow key's limit, if no longer needed. Undefined if it has none. Never rejects. */
  leave(run: FlowRun): Promise<unknown> | undefined {
    const asked = this.#asked.get(run);
    const ticket = asked === undefined ? ticketOf(run.delivered) : undefined;
    const address = asked ?? (ticket && this.#addressOf(run, ticket));
    return address && this.#keys.inBackground(this.#leave(run, address));
  }

  /** Stops flow control. Resolves when the concurrency slots of finished tasks have been passed on to waiting tasks. */
  close(): Promise<void> {
    this.sweep.close();
    this.#lending.close();
    return this.#keys.settled();
  }

  /** Whether all hosts support flow control. A host without Plexus never wakes held-back tasks. */
  #allObey({ capability }: FlowRun["address"]): boolean {
    const { services, agent } = this.#owner;
    const hosts = services.runtime.directory.candidates(agent, capability);
    return hosts.every(({ info }) => info.takesParts);
  }

  #addressOf({ address: { capability } }: FlowRun, { key }: Ticket): KeyAddress {
    return { agent: this.#owner.agent, capability, key };
  }

  async #admit(run: FlowRun, task: Envelope, ticket: Ticket): Promise<boolean> {
    const { id, delivered } = run;
    const { priority, capability } = run.address;
    const address = this.#addressOf(run, ticket);
    const { perAttempt } = this.#keys.rule(capability);
    this.#asked.set(run, address);
    const arrival = { ...ticket, id, priority, sequence: delivered.sequence };
    const verdict = await this.#keys.record(address).arrive(arrival);
    if (run.ownership.released) return false;
    if (verdict.is === "dropped") run.cancel(dropped(id, verdict));
    else if (verdict.is === "run" && !perAttempt) this.#lending.add(run, address);
    if (verdict.is === "dropped" || verdict.is === "run") return true;

    const { clock } = this.#owner.services.store;
    const now = await clock.now();
    const lateAt = now + deadlineOf(task, run.delivered, clock) - nowMs() + 50;
    if (verdict.is === "later") {
      const { at, stage } = verdict;
      await this.#putOff(run, "retry", Math.min(at, lateAt), { ...ticket, stage });
    } else {
      const at = Math.min(now + PARKED_MS[perAttempt ? "perAttempt" : "untilEnded"], lateAt);
      await this.#putOff(run, parkedLane(ticket.key, priority), at, {
        ...ticket,
        stage: "through",
      });
      // A slot of the flow key may have become free while the task was being put back to wait, so check again.
      const calling = this.#keys.change(address, (slots) => slots.queueUp(priority));
      void this.#keys.inBackground(calling);
    }
    return false;
  }

  /** Stores the task on a subject that no host fetches, scheduled to return to its queue at time `at`, and acknowledges the delivery. */
  async #putOff(run: FlowRun, where: string, at: number, ticket: Ticket): Promise<void> {
    const { services, agent } = this.#owner;
    const { runtime } = services;
    const { id, delivered, ownership } = run;
    const lane = requeueSubject(runtime.subjects, run.address);
    const { tenant } = addressOf(lane);
    const message = {
      subject: runtime.subjects.task(agent, run.address.capability, where, tenant, id),
      data: delivered.data,
      headers: {
        ...carriedHeaders(delivered),
        "Nats-Schedule": `@at ${brokerTime(Math.ceil(at))}`,
        "Nats-Schedule-Target": lane,
        [RECHECK]: "1",
        [FLOW]: formatTicket(ticket),
      },
    };
    const outcome = await services.retryUntilDecided(() => supersede(services, delivered, message));
    if (outcome === "full") return ownership.leaveQueued(NO_ROOM);
    if (outcome === "queued") this.#asked.set(run, null);
    ownership.done("requeued");
  }

  async #leave({ id, delivered }: FlowRun, address: KeyAddress): Promise<void> {
    const { perAttempt } = this.#keys.rule(address.capability);
    if (!perAttempt && !(await this.#owner.services.store.result(id))) return;
    const sequence = perAttempt ? delivered.sequence : Infinity;
    await this.#keys.change(address, (slots) => slots.leave(id, sequence));
  }
}

function dropped(id: string, { reason, by }: Extract<Verdict, { is: "dropped" }>): MeshError {
  const other = by === undefined ? "another task" : `task ${by}`;
  const text = `Task ${id} gives way to ${other} of the same key, by the ${reason} of its flow.`;
  return canceledError(text, { details: { flow: reason, ...(by && { task: by }) } });
}
