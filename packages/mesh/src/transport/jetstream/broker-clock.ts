import { nowMs } from "../../base/clock.ts";
import { singleFlight } from "../../base/single-flight.ts";
import type { JetStream } from "./jetstream.ts";

const FRESH_MS = 60_000;
/** Clock differences up to this are ignored, because they are mostly the latency of the answer. */
export const TOLERATED_MS = 250;

/** Estimates the broker's time, for delays that the broker executes. This machine's clock may be hours off. */
export class BrokerClock {
  readonly #measure: () => Promise<void>;
  #aheadMs = 0;
  #measuredMs = -Infinity;
  /** The system clock minus the monotonic clock. It changes when the clock is set, or a laptop has slept. */
  #originMs = 0;

  /** @param stream any stream whose info this process may request */
  constructor(js: JetStream, stream: string) {
    this.#measure = singleFlight(async () => {
      const asked = Date.now();
      const { ts } = await js.info(stream);
      const [brokerAt, answered] = [Date.parse(ts!), Date.now()];
      const aheadMs = brokerAt - Math.min(Math.max(brokerAt, asked), answered);
      this.#aheadMs = Math.abs(aheadMs) > TOLERATED_MS ? aheadMs : 0;
      this.#measuredMs = nowMs();
      this.#originMs = answered - this.#measuredMs;
    });
  }

  /** How far the broker's clock is ahead of this process's. Undefined until it has been measured. */
  get aheadMs(): number | undefined {
    return this.#measuredMs === -Infinity ? undefined : this.#aheadMs;
  }

  /** The broker's time in milliseconds since the epoch. If the broker does not answer, the last measured offset is used. */
  async now(): Promise<number> {
    const set = Math.abs(Date.now() - nowMs() - this.#originMs) > TOLERATED_MS;
    if (set || nowMs() - this.#measuredMs > FRESH_MS) await this.#measure().catch(() => undefined);
    return Date.now() + this.#aheadMs;
  }
}
