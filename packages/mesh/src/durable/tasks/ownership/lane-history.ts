import { BoundedMap } from "@plexus/core";
import { z } from "zod";
import { nowMs } from "../../../base/clock.ts";
import { TOLERATED_MS } from "../../../transport/jetstream/broker-clock.ts";
import type { Delivery } from "../../../transport/pulling/delivery.ts";
import type { TaskServices } from "../services.ts";
import type { WorkerPeers } from "./worker-peers.ts";

/** A host's progress in a lane: its newest task's `storedAt`, and the running sequences. */
const Taken = z.object({ newestAt: z.number(), running: z.array(z.number()) });
type Taken = z.infer<typeof Taken>;

/** `running`: a peer was executing the task. `passed`: a host may have ended it. */
export type Sighting = "running" | "passed" | "new";

/** A period in which the worker has followed a lane's consumer without a gap. */
interface Watch {
  readonly sinceMs: number;
  /** False if the period follows a reconnect or a lost consumer. */
  readonly isFirst: boolean;
  /** The `storedAt` of the newest task that the worker had taken before this period. */
  readonly ownAt: number;
  /** The consumer has counted every delivery of the tasks that were stored after this time. */
  countedAfter: number;
  /** The tasks from this sequence on have had their first delivery within the period. */
  firstSequence: number;
  consumerSequence: number;
  /** Until then, the lane is not pulled from. 0 once its first delivery has been looked up. */
  heldUntilMs?: number;
  answers?: Promise<Taken[]>;
}

const MAX_HELD_MS = 1_000;
const MAX_LANES = 10_000; // lanes of tenants come and go

/**
 * Recognizes deliveries that the broker has forgotten. A single broker stores a consumer's state
 * after it has delivered, so a crash loses the last deliveries, and a consumer that is created
 * again has lost all. So each host remembers how far it has got in each lane. A host that gets a
 * task from before its own watch of the lane asks its peers for that, once for all such tasks.
 */
export class LaneHistory {
  readonly #services: TaskServices;
  readonly #peers: WorkerPeers;
  readonly #resume: () => void;
  readonly #newestAt = new BoundedMap<string, { value: number }>(MAX_LANES);
  readonly #watches = new BoundedMap<string, Watch>(MAX_LANES);

  /** @param resume is called when a lane is no longer held */
  constructor(services: TaskServices, peers: WorkerPeers, resume: () => void) {
    this.#resume = resume;
    this.#services = services;
    this.#peers = peers;
  }

  /** Call when the worker begins to pull from a consumer. */
  watch(consumer: string): Watch {
    const watch = {
      sinceMs: nowMs(),
      isFirst: this.#watches.get(consumer) === undefined,
      ownAt: this.#newestAt.get(consumer)?.value ?? 0,
      countedAfter: Infinity,
      firstSequence: Infinity,
      consumerSequence: 0,
    };
    this.#watches.set(consumer, watch);
    return watch;
  }

  /** Call when the broker may have restarted, or has lost a consumer. */
  interrupted(): void {
    for (const consumer of Array.from(this.#watches.keys())) this.watch(consumer);
  }

  /** Records a delivery. Returns false if the broker has certainly forgotten no earlier one. */
  add(delivered: Delivery): boolean {
    const { consumer, consumerSequence, sequence, deliveries, storedAt } = delivered;
    let watch = this.#watches.get(consumer);
    // A consumer that is created again counts from 1.
    if (!watch || consumerSequence <= watch.consumerSequence) watch = this.watch(consumer);
    watch.consumerSequence = consumerSequence;
    if (deliveries === 1) watch.firstSequence = Math.min(watch.firstSequence, sequence);
    const newest = this.#newestAt.get(consumer);
    if (newest) newest.value = Math.max(newest.value, storedAt);
    else this.#newestAt.set(consumer, { value: storedAt });
    if (storedAt > watch.countedAfter) return false;
    return storedAt <= watch.ownAt || this.#peers.exist;
  }

  /** Answers a peer's question about a lane. */
  report(consumer: string, runs: Iterable<{ readonly delivered: Delivery }>): Taken {
    const own = [...runs].filter(({ delivered }) => delivered.consumer === consumer);
    const running = own.map(({ delivered }) => delivered.sequence);
    return { newestAt: this.#newestAt.get(consumer)?.value ?? 0, running };
  }

  /** True while a lane's first task waits for the peers. The idle host would hoard further ones. */
  isHeld(consumer: string): boolean {
    const untilMs = this.#watches.get(consumer)?.heldUntilMs ?? 0;
    return untilMs > 0 && nowMs() < untilMs;
  }

  find(delivered: Delivery): Promise<Sighting> {
    const watch = this.#watches.get(delivered.consumer) ?? this.watch(delivered.consumer);
    watch.heldUntilMs ??= nowMs() + MAX_HELD_MS;
    return this.#lookUp(watch, delivered).finally(() => {
      watch.heldUntilMs = 0;
      this.#resume();
    });
  }

  async #lookUp(watch: Watch, { consumer, sequence, storedAt }: Delivery): Promise<Sighting> {
    const sinceAt = watch.sinceMs + (await this.#clockOffset());
    // With a margin for skewed clocks, a new host would ask busy peers about its first burst.
    const marginMs = watch.isFirst ? 0 : TOLERATED_MS;
    watch.countedAfter = Math.min(watch.countedAfter, sinceAt + marginMs);
    if (storedAt > watch.countedAfter) return "new";
    const answers = await (watch.answers ??= this.#ask(consumer, watch, sinceAt));
    watch.countedAfter = Math.max(watch.ownAt, ...answers.map(({ newestAt }) => newestAt));
    if (answers.some(({ running }) => running.includes(sequence))) return "running";
    return storedAt > watch.countedAfter ? "new" : "passed";
  }

  /**
   * The most hosts that can have been lost with a task. Call it after the peers were asked.
   * @param unreturned the task's deliveries that no host has returned
   */
  async mostLosses({ consumer, sequence, storedAt }: Delivery, unreturned: number) {
    const storedMs = storedAt - (await this.#clockOffset());
    const { sinceMs, firstSequence } = this.#watches.get(consumer) ?? this.watch(consumer);
    const seen = this.#peers.lossesSince(storedMs - TOLERATED_MS);
    if (storedMs >= sinceMs || sequence >= firstSequence) return seen;
    // This host is too new to have seen every loss, so only a drain excuses a delivery.
    const withdrawals = this.#peers.withdrawalsAround(storedAt);
    return withdrawals === 0 ? Infinity : Math.max(seen, unreturned - withdrawals);
  }

  async #ask(consumer: string, { isFirst }: Watch, sinceAt: number): Promise<Taken[]> {
    // A peer that was lost in the same outage may have ended any task from before it.
    const ifSilent = isFirst ? undefined : { newestAt: sinceAt, running: [] };
    const answers = await this.#peers.askAbout(consumer, ifSilent);
    return answers.flatMap((one) => Taken.safeParse(one).data ?? []); // a host without Plexus answers with nil
  }

  /** The broker's time minus the monotonic clock. */
  async #clockOffset(): Promise<number> {
    return (await this.#services.store.clock.now()) - nowMs();
  }
}
