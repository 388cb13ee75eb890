import {
  canceledError,
  packLineage,
  readLineage,
  settledWithin,
  toMeshError,
  type Duration,
  type Heritage,
  type Journal,
  type MeshError,
} from "@plexus/core";
import { drainLimits, type DrainLimits } from "../../base/drain-limits.ts";
import { Lifetime } from "../../base/lifetime.ts";
import { FollowedEvent, RETRY, type EventFollower, type FollowHandler } from "./followed-event.ts";
import { clearEventsOf } from "./record.ts";
import type { JournalServices } from "./services.ts";
import type { Delivery } from "../../transport/pulling/delivery.ts";
import { StreamCursor, type CursorSource } from "../../runtime/stream-cursor.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import { unlessForgotten } from "../../runtime/personal-keys.ts";
import type { CountReturn } from "../../runtime/message-chains.ts";
import { newId, type HeldWait, type Runtime } from "../../runtime/runtime.ts";
import { FollowerLetter } from "./follower-letter.ts";
import {
  heldExecutor,
  type DeathCount,
  type HeldExecutor,
} from "../../runtime/executor/held-item.ts";

/** A reader's position in a journal, given as the last event that the reader has handled. */
export interface Position {
  readonly sequence: number;
  /** The event's index within its append. */
  readonly index: number;
}

/** A stored position. `storedAt` distinguishes its record from a later record that reuses the sequence after data loss. */
export interface TimedPosition extends Position {
  readonly storedAt?: number | undefined;
}

/** A subscription to a journal. Disposing it waits for the running handler, then ends the subscription. */
export interface JournalSubscription extends AsyncDisposable {
  /** The last event that was handled. */
  readonly position: Position;
  /**
   * Resolves when this process has handled all events that were stored at the subscription's start, except any that the broker has lost.
   * Rejects if the subscription fails first, or with `CANCELED` if it is stopped first.
   */
  readonly caughtUp: Promise<void>;
  /** Resolves when the subscription has stopped. Rejects with the reason if it cannot continue, such as `INCOMPATIBLE_EVENT`. */
  readonly ended: Promise<void>;
  stop(): Promise<void>;
}

/** The options of `follow` that a follower reads. */
interface Following {
  readonly name?: string;
  readonly drainTimeout?: Duration;
  readonly inheritBudget?: boolean;
  readonly deaths: DeathCount | undefined;
}

/**
 * Passes a journal's events to a handler one at a time: first the stored events, then new ones as they arrive. A failed handler is retried
 * with the same event until it succeeds, so a later event never overtakes an earlier one.
 */
export class Follower implements JournalSubscription {
  readonly #services: JournalServices;
  readonly #journal: Journal;
  readonly #follower: EventFollower;
  readonly #executor: HeldExecutor;
  readonly #inheritsBudget: boolean;
  readonly #handled: (position: TimedPosition) => void;
  readonly #limits: DrainLimits;
  readonly #cursor: StreamCursor;
  /** Journal records that await the handler. A number in the queue means that the broker has lost the records after that sequence. */
  readonly #queue: (Delivery | number)[] = [];
  readonly #stopping = new AbortController();
  readonly #patience = { untilMs: Infinity, unneeded: () => this.#stopping.signal.aborted };
  readonly #life = new Lifetime();
  readonly caughtUp = this.#life.caughtUp;
  readonly ended = this.#life.ended;
  #position: TimedPosition;
  #current: FollowedEvent | undefined;
  /** An operator's retry may reach a new leader before the event does. */
  #isRetried = false;
  #target = Infinity;
  #working: Promise<void> | undefined;
  #drained: Promise<void> | undefined;

  /** @param after the follower starts with the event after this position */
  constructor(
    services: JournalServices,
    journal: Journal,
    source: CursorSource,
    after: TimedPosition,
    handler: FollowHandler,
    handled: (position: TimedPosition) => void,
    { name, drainTimeout, inheritBudget = false, deaths }: Following,
  ) {
    this.#services = services;
    this.#journal = journal;
    this.#handled = handled;
    this.#limits = drainLimits(drainTimeout);
    const { runtime } = services;
    const retry = (): void => {
      this.#isRetried = true;
      this.#current?.retryNow();
    };
    this.#follower = {
      runtime,
      kind: "follower",
      journal: journal.name,
      source: `journal:${journal.name}`,
      isStored: Boolean(name),
      retry: RETRY,
      owner: name ? `${journal.name}.${name}` : journal.name,
      handler,
      stopping: this.#stopping.signal,
      letter: name ? new FollowerLetter(runtime, journal, name, "follower", retry) : undefined,
      count: deaths,
      countReturn: name ? undefined : ownReturnCount(runtime),
    };
    this.#executor = heldExecutor(this.#follower, false);
    this.#inheritsBudget = inheritBudget;
    this.#position = after;
    // Start at the position's own append, which may have unhandled events left.
    this.#cursor = new StreamCursor(
      services,
      source,
      { sequence: after.sequence },
      {
        take: (record) => this.#enqueue(record),
        rewound: (kept) => this.#enqueue(kept),
        failed: (error) => this.#fail(error),
      },
    );
  }

  get position(): Position {
    const { sequence, index } = this.#position;
    return { sequence, index };
  }

  /** @param target the sequence at which `caughtUp` resolves: that of the last stored record, or 0 if there is none */
  async open(target: number): Promise<void> {
    this.#target = target;
    this.#reach();
    const { sequence, storedAt } = this.#position;
    await this.#cursor
      .open(storedAt === undefined ? undefined : { sequence, storedAt })
      .catch((error: unknown) => {
        this.#follower.letter?.close();
        throw error;
      });
  }

  stop(): Promise<void> {
    return this.#life.stop(() => this.#stop());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #stop(): Promise<void> {
    await Promise.all([this.drain(), this.#cursor.end()]);
    const { link, heldKeys } = this.#services.runtime;
    await heldKeys.afterRelease(this.held, async () => {
      // A canceled handler whose effect waits for the broker ends only when the connection closes.
      if (link.connected || !this.#current?.records.isUsed) await this.#working;
      this.#follower.letter?.close();
    });
  }

  /** Set while a handler that has outlasted the drain still runs. */
  get held(): Promise<unknown> | undefined {
    return this.#executor.held;
  }

  /** Begins no further event. Resolves when the running handler has ended, or has outlasted the drain. */
  drain(): Promise<void> {
    return (this.#drained ??= this.#drain());
  }

  async #drain(): Promise<void> {
    this.#stopping.abort();
    const reason = canceledError("The subscription has ended.");
    if (this.#working) await this.#executor.drain(reason, this.#limits, this.#working);
  }

  #enqueue(next: Delivery | number): void {
    this.#queue.push(next);
    this.#working ??= this.#work();
  }

  async #work(): Promise<void> {
    await Promise.resolve();
    const unreport = this.#services.runtime.waits.add(() => this.#waits);
    try {
      for (let next = 0; next < this.#queue.length && !this.#stopping.signal.aborted; next++) {
        const record = this.#queue[next]!;
        if (typeof record === "number") {
          this.#position = { sequence: record, index: record && Number.MAX_SAFE_INTEGER };
          this.#handled(this.#position);
          this.#life.catchUp();
        } else {
          await this.#handleAll(record);
          this.#cursor.release(record);
        }
        if (next < 1_024) continue;
        this.#queue.splice(0, next + 1);
        next = -1;
      }
      this.#queue.length = 0;
    } catch (error) {
      if (this.#stopping.signal.aborted) return;
      const storing = this.#follower.letter?.store(this.#position.sequence, toMeshError(error));
      if (storing) await settledWithin(storing, this.#limits.workMs);
      this.#fail(toMeshError(error));
    } finally {
      unreport();
      this.#working = undefined;
    }
  }

  get #waits(): HeldWait[] {
    const wait = this.#executor.wait ?? this.#current?.wait;
    return wait ? [{ kind: "follower", name: this.#follower.owner, count: 1, ...wait }] : [];
  }

  async #handleAll(record: Delivery): Promise<void> {
    const { sequence, storedAt } = record;
    const { sequence: at, index: behind } = this.#position;
    if (sequence < at) return;
    const envelope = readEnvelope(record.data);
    const { personalKeys } = this.#services.runtime;
    const read = clearEventsOf(personalKeys, this.#journal.types, record, this.#patience);
    const events = read instanceof Promise ? await unlessForgotten(read) : read;
    if (events === undefined) {
      this.#position = { sequence, index: envelope.seq - 1, storedAt };
      this.#handled(this.#position);
    }
    const lineage = this.#inherited(envelope.lineage);
    for (const event of events ?? []) {
      if (sequence === at && event.index <= behind) continue;
      const { id, by: sender } = event;
      const facts = { id, sender, trace: envelope.trace, lineage, depth: 0 };
      this.#current = new FollowedEvent(this.#follower, event, record, facts, !this.#current);
      if (this.#isRetried) this.#current.retryNow();
      if (!(await this.#current.untilEnded(this.#executor))) return;
      this.#isRetried = false;
      this.#position = { sequence, index: event.index, storedAt };
      this.#handled(this.#position);
    }
    this.#reach();
  }

  #inherited(stored: Heritage | undefined): Heritage | undefined {
    if (typeof stored !== "object" || this.#inheritsBudget) return stored;
    return packLineage({ ...readLineage(stored), limits: undefined });
  }

  #reach(): void {
    if (this.#position.sequence >= this.#target) this.#life.catchUp();
  }

  #fail(error: MeshError): void {
    const { log } = this.#services.runtime;
    log.error({ err: error, journal: this.#journal.name }, "a journal cannot be followed any more");
    this.#life.fail(error);
    void this.#cursor.end();
  }
}

/**
 * A journal's followers without a name all have the same name in a loop. With a shared count, one
 * that only reads a loop's events would count each return again.
 */
function ownReturnCount({ chains }: Runtime): CountReturn {
  const [count, follower] = [chains.tally.returns(undefined), newId()];
  return (key, limit) => count(`${key} ${follower}`, limit);
}
