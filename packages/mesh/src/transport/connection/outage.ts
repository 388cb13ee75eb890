import type { MeshError } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Dialer } from "./dialer.ts";

/** The callbacks that receive reports about an outage. */
interface Listener {
  error(error: Error): void;
  refused?(): void;
}

const LOOK_AFTER_MS = 3_000;
const REPEAT_MS = 60_000;

/** While the connection is down, finds out whether the broker is away or refuses this process, and periodically reports a refusal. */
export class Outage {
  readonly #dialer: Dialer;
  readonly #listener: Listener;
  #refusal: MeshError | undefined;
  #reportedMs = -Infinity;
  #timer: NodeJS.Timeout | undefined;

  constructor(dialer: Dialer, listener: Listener) {
    this.#dialer = dialer;
    this.#listener = listener;
  }

  /** The error with which the broker refuses this process's reconnection, if any. */
  get refusal(): MeshError | undefined {
    return this.#refusal;
  }

  /** Called when the connection is lost. */
  begin(): void {
    this.#lookIn(LOOK_AFTER_MS);
  }

  /** Called when the connection is back, or closed for good. */
  end(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#refusal = undefined;
    this.#dialer.admitted();
  }

  /** True if a connection error is the broker's refusal of the login, which this class then reports. */
  explains(error: Error): boolean {
    const refusal = this.#dialer.refusal(error);
    if (refusal === undefined) return false;
    this.#refused(refusal);
    return true;
  }

  #refused(refusal: MeshError): void {
    const first = this.#refusal === undefined;
    this.#refusal = refusal;
    if (nowMs() - this.#reportedMs >= REPEAT_MS) {
      this.#reportedMs = nowMs();
      this.#listener.error(refusal);
    }
    if (first) this.#listener.refused?.();
  }

  /** Schedules a test login, because the NATS client does not report why TLS fails. */
  #lookIn(ms: number): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => void this.#look(), ms).unref();
  }

  async #look(): Promise<void> {
    const timer = this.#timer;
    const obstacle = await this.#dialer.obstacle();
    if (timer !== this.#timer) return; // the connection came back in the meantime
    if (obstacle?.retryable === false) this.#refused(obstacle);
    else this.#refusal = undefined;
    this.#lookIn(REPEAT_MS);
  }
}
