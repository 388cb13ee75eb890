import { settledWithin, type Waiting } from "@plexus/core";
import { logBackgroundFailure } from "../../runtime/retry-until-decided.ts";
import type { Delivery } from "../../transport/pulling/delivery.ts";
import type { FailedAttempt } from "../tasks/message.ts";
import type { OwnerRecords } from "../records/owner-records.ts";
import { PinnedEffects } from "../records/pinned-effects.ts";
import { taskId } from "../../transport/tasks/task-lane.ts";

/** The partition number of the lane that delivers retried dead letters, which is the last of a member's lanes. */
export const RETRIES = -1;
const NOTE_MS = 5_000; // how long an event waits for its note to be stored

/** The parts of its lane that an event uses. */
interface Source {
  readonly partition: number;
  /** The last sequence that a backup has brought. A restore forgets which of these events had been delivered. */
  readonly restoredUpTo: number;
  epoch(): Promise<string>;
}

/** An event that the broker has delivered to this member, until the member answers. Its handler may run several times meanwhile. */
export class OpenEvent implements Waiting {
  /** The most recent delivery, which is the one to acknowledge. */
  delivery: Delivery;
  readonly partition: number;
  /** Only a `running` event holds one of the member's slots. A `leaving` event is about to return to the broker. */
  state: "queued" | "running" | "postponed" | "leaving" | "ended" = "queued";
  /** Ends the wait of a queued or postponed event. */
  timer: NodeJS.Timeout | undefined;
  /** The deliveries that members returned without a failure. */
  returned = 0;
  history: readonly FailedAttempt[] = [];
  readonly effects: PinnedEffects;
  readonly isStored = true;
  readonly isUncounted = false;
  /** True if the event is a dead letter that holds up its partition until an operator decides. */
  isHeld = false;
  /** Tells the metrics that a postponement has ended early. */
  endWait: (() => void) | undefined;
  /** False if the stored note says that this delivery does not count. */
  counts = true;
  #noted: Promise<unknown> | undefined;
  readonly records: OwnerRecords;
  readonly #source: Source;
  readonly #begin: (event: OpenEvent) => void;
  #epoch: Promise<string> | undefined;
  #loaded: Promise<void> | undefined;

  constructor(
    delivery: Delivery,
    source: Source,
    records: OwnerRecords,
    begin: (event: OpenEvent) => void,
  ) {
    this.delivery = delivery;
    this.partition = source.partition;
    this.records = records;
    this.effects = new PinnedEffects(records, this);
    this.#source = source;
    this.#begin = begin;
  }

  /** The deliveries that count against `maxDeliveries`, this one included. */
  get attempt(): number {
    return Math.max(1, this.delivery.deliveries - this.returned);
  }

  /** The last delivery in which the handler failed, or 0. Each later one has lost its member. */
  get lastFailed(): number {
    return this.history.findLast(({ postponed }) => !postponed)?.attempt ?? 0;
  }

  get ended(): boolean {
    return this.state === "ended";
  }

  /** True if the handler may have run for this event before. */
  get repeated(): boolean {
    return this.#mayHaveRecords || this.effects.isUsed;
  }

  get #mayHaveRecords(): boolean {
    const { deliveries, sequence } = this.delivery;
    return deliveries > 1 || this.partition === RETRIES || sequence <= this.#source.restoredUpTo;
  }

  start(): void {
    this.#begin(this);
  }

  /** The task id under which the event's records are kept. */
  async id(): Promise<string> {
    if (this.partition === RETRIES) return taskId(this.delivery);
    return this.records.idOf(await (this.#epoch ??= this.#source.epoch()), this.delivery);
  }

  /** True if the subscription has been rewound since the event got its id. The broker then delivers the event anew. */
  async isRewound(): Promise<boolean> {
    return this.#epoch !== undefined && (await this.#epoch) !== (await this.#source.epoch());
  }

  /** Reads, once, what earlier deliveries have recorded. */
  load(): Promise<void> {
    return (this.#loaded ??= this.#load());
  }

  async #load(): Promise<void> {
    if (!this.#mayHaveRecords) return;
    const read = async () => this.records.read(await this.id());
    const { note, hasEffects = false } = (await this.records.look(read, () => this.ended)) ?? {};
    this.effects.isUsed ||= hasEffects;
    if (note || hasEffects) this.effects.pin(); // removing this pin also removes that of the earlier delivery
    if (note?.sequence !== this.delivery.sequence || this.delivery.deliveries === 1) return;
    this.returned = note.returned;
    this.history = note.history;
  }

  /** Stores whether the death of this member would use up a delivery. */
  countDeath(counts: boolean): Promise<unknown> | undefined {
    return counts === this.counts ? this.#noted : this.note(counts ? 0 : 1);
  }

  /**
   * Stores the event's failures, for other members and for operators. Never rejects: the event goes on without the note.
   * @param returning 1 if this delivery is not to count
   */
  async note(returning = 0): Promise<void> {
    const { records } = this;
    const store = async (): Promise<void> => {
      const [id] = await Promise.all([this.id(), this.load()]);
      if (!(await records.open())) return;
      this.effects.pin();
      const { delivery, returned, history } = this;
      await records.note(id, {
        sequence: delivery.sequence,
        returned: returned + returning,
        history,
      });
    };
    const { log } = records.services.runtime;
    this.counts = returning === 0;
    this.#noted = Promise.resolve(this.#noted)
      .then(() => records.services.retryUntilDecided(store, { unneeded: () => this.ended }))
      .catch((err: unknown) => logBackgroundFailure(log, { err }, "an event's note is not stored"));
    await settledWithin(this.#noted, NOTE_MS);
  }
}
