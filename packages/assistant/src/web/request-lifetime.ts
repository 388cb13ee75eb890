import { MeshError, canceledError, onAbort, raceSignal } from "@plexus/core";

/** Time in ms that a request may continue after a shutdown signal: two thirds of the 30 s that most platforms wait after SIGTERM. */
const SHUTDOWN_MS = 20_000;
/** Time in ms that an event stream stays open during a shutdown: only long enough to deliver the stored events. */
const LAST_EVENTS_MS = 1_000;
/** Interval in ms between login checks. A gateway ends a stream within 15 s after its login ends, and this leaves 5 s for the check. */
const RECHECK_MS = 10_000;
const LOGIN_MS = 5_000;

/** The abort reason of a request that the server has ended early. The client may retry or resume the request. */
export const EXPIRED = new MeshError("NOT_CONNECTED", "The request has lasted too long.");
const ENDED = canceledError("The client has gone.");

/** Ends a request when its client leaves, its time is over, its login has ended, or the server shuts down. */
export class RequestLifetime {
  readonly #end = new AbortController();
  /** Fires when the request is over, for whatever reason. */
  readonly signal: AbortSignal = this.#end.signal;
  readonly #shutdown: AbortSignal;
  #isEndless = false;

  constructor(request: Request, maxMs: number, shutdown: AbortSignal) {
    this.#shutdown = shutdown;
    this.#until(request.signal, () => this.end());
    this.#expireIn(maxMs);
    this.#until(shutdown, () => this.#expireIn(SHUTDOWN_MS));
  }

  end(): void {
    this.#end.abort(ENDED);
  }

  /** Shortens the life of a stream that has no end of its own, and that clients resume without loss. */
  limitEndless(): void {
    this.#isEndless = true;
    // The jitter spreads the reconnections of pages that connected together.
    this.#expireIn(SHUTDOWN_MS * (1 - Math.random() / 5));
    this.#until(this.#shutdown, () => this.#expireIn(LAST_EVENTS_MS));
  }

  /**
   * Checks the login regularly. Call it in the request's async context: the timer passes that on to `isSame`, where helpers such
   * as `cookies()` of Next.js need it. A check that throws or hangs ends a stream of events. An answer survives one such check,
   * because a page without `followChat` cannot resume it.
   */
  watchLogin(isSame: () => Promise<boolean>, failed: (error: unknown) => void): void {
    let failures = 0;
    const check = async (): Promise<void> => {
      try {
        if (!(await raceSignal(isSame(), AbortSignal.timeout(LOGIN_MS)))) this.#end.abort(EXPIRED);
        failures = 0;
      } catch (error) {
        failed(error);
        if (this.#isEndless || ++failures > 1) this.#end.abort(EXPIRED);
      }
    };
    const timer = setInterval(() => void check(), RECHECK_MS).unref();
    onAbort(this.signal, () => clearInterval(timer));
  }

  #expireIn(ms: number): void {
    const timer = setTimeout(() => this.#end.abort(EXPIRED), ms).unref();
    onAbort(this.signal, () => clearTimeout(timer));
  }

  #until(signal: AbortSignal, act: () => void): void {
    onAbort(this.signal, onAbort(signal, act));
  }
}
