import type { Topic } from "@plexus/core";
import type * as z from "zod";
import { openLive, type SendLive } from "./live.ts";
import { sharedStore } from "./shared-store.ts";
import type { Station } from "./station.ts";

/** Maximum number of unacknowledged events per subject before the publisher has to wait. */
const MAX_WAITING = 64;
/** With standbys, a publisher goes on through an election: 25 events a second for a minute. */
const MAX_WAITING_STANDBY = 1_500;

type NumberedTopic = Topic<z.ZodType<{ number: number }>>;

/**
 * Publishes the numbered events of one subject. A restarted process regenerates all events from number 0, and this class skips the events
 * that are already stored.
 */
export class Outflow<T extends NumberedTopic> {
  /** The last event that was stored before this process started. */
  readonly lastStored: z.output<T["schema"]> | undefined;
  readonly #station: Station;
  readonly #topic: T;
  readonly #where: object;
  readonly #name: string;
  /** How many events are stored already. */
  readonly #stored: number;
  #sendLive: SendLive | undefined;
  #storeShared: ReturnType<typeof sharedStore> | undefined;
  #next = 0;
  #waiting = 0;
  #last: Promise<void> = Promise.resolve();

  private constructor(station: Station, topic: T, where: object, last?: z.output<T["schema"]>) {
    this.#station = station;
    this.#topic = topic;
    this.#where = where;
    this.#name = Object.values(where).join(".");
    this.lastStored = last;
    this.#stored = last === undefined ? 0 : last.number + 1;
  }

  /** @param where the topic parameters that select the subject */
  static async open<T extends NumberedTopic>(
    station: Station,
    topic: T,
    where: { readonly [P in T["parameters"][number]]: string | number },
  ): Promise<Outflow<T>> {
    const last = await station.mesh.topics.last(topic, { where });
    const outflow = new Outflow(station, topic, where, last?.value);
    outflow.#sendLive = await openLive(station, topic, where);
    if (station.hasStandbys) outflow.#storeShared = sharedStore(station, topic, where);
    return outflow;
  }

  /** Whether the next event to publish was already stored before this process restarted. */
  get isBehind(): boolean {
    return this.#next < this.#stored;
  }

  /** Continues after the stored events, for a publisher that does not regenerate them. */
  skipStored(): void {
    this.#next = this.#stored;
  }

  /** Publishes the next event, unless it is already stored. Await a returned promise before publishing more (backpressure). */
  publish(event: (number: number) => z.input<T["schema"]>): Promise<void> | undefined {
    const number = this.#next;
    this.#next += 1;
    if (number < this.#stored || this.#station.isLeaving) return undefined;
    this.#waiting += 1;
    const value = event(number);
    this.#sendLive?.(value as { number: number });
    this.#last = this.#store(value, `${this.#name}:${number}`);
    const most = this.#station.hasStandbys ? MAX_WAITING_STANDBY : MAX_WAITING;
    return this.#waiting < most ? undefined : this.#last;
  }

  /** Publishes the subject's end marker, and resolves when everything is stored. */
  end(): Promise<void> {
    void this.publish(
      (number) => ({ kind: "end", ...this.#where, number }) as z.input<T["schema"]>,
    );
    return this.settled();
  }

  /** Resolves when everything is stored. */
  settled(): Promise<void> {
    return this.#last; // events are stored in order, so the last one settles last
  }
  async #store(event: z.input<T["schema"]>, id: string): Promise<void> {
    try {
      if (this.#storeShared) await this.#storeShared(event as { number: number }, id);
      else await this.#station.mesh.publish(this.#topic, event, { id });
      this.#waiting -= 1;
    } catch (error) {
      this.#station.fail(error);
    }
  }
}
