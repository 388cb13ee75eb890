import { Countdown, awakeMs } from "./countdown.ts";

/** How long an attempt may be silent. */
export interface SilenceTimeouts {
  readonly ms: number;
  /**
   * How the default timeout is extended for slow models. Absent if `ms` is the deployment's configured timeout, which is never extended.
   */
  readonly byDefault?: {
    /** The longest wait for a piece of the answer, while the model thinks or the provider only keeps the connection alive. */
    readonly longestMs: number;
    /** When silence may mean that the model is thinking: always, once the provider has accepted the request, or never. */
    readonly thinks: "always" | "acknowledged" | "never";
    /** Called when the answer has taken longer than `ms`. */
    onSlow(): void;
  };
}

/** Watches keyed by the attempt's abort signal, which is the only object of ours that the SDK passes to `fetch`. */
const watches = new WeakMap<AbortSignal, SilenceWatch>();

/** The part of an attempt's silence watch that the reader of the provider's response uses. */
export interface Listener {
  /** How long the attempt may be silent. */
  readonly patienceMs: number;
  /** Reports that bytes have arrived, even if they hold no part of the answer. */
  heard(): void;
}

/** The listener for the attempt with this signal, if its silence is watched. */
export function listenerOf(signal: AbortSignal | null | undefined): Listener | undefined {
  return signal ? watches.get(signal) : undefined;
}

/** Ends an attempt whose provider has been silent for too long. */
export class SilenceWatch implements Listener {
  readonly #timeouts: SilenceTimeouts;
  readonly #onEnd: (waitedMs: number) => void;
  #countdown: Countdown;
  /** True if the current countdown is shorter than the full timeout. */
  #shortened = false;
  #pieceMs = awakeMs();
  #heardMs: number | undefined;
  /** True if the last chunk was answer text, so that silence cannot mean that the model is thinking. */
  #writing = false;
  #isPaused = false;

  constructor(timeouts: SilenceTimeouts, signal: AbortSignal, onEnd: (waitedMs: number) => void) {
    this.#timeouts = timeouts;
    this.#onEnd = onEnd;
    this.#countdown = new Countdown(timeouts.ms, () => this.#judge());
    watches.set(signal, this);
  }

  get patienceMs(): number {
    return this.#timeouts.ms;
  }

  /** When the attempt began to wait for the provider's next byte, on the clock of `awakeMs`. */
  get silentSinceMs(): number {
    return this.#isPaused ? Infinity : (this.#heardMs ?? this.#pieceMs);
  }

  heard(): void {
    this.#heardMs = awakeMs();
  }

  /** Called when a chunk arrives. Stops the clock until {@link resume}. */
  pause(isText: boolean): void {
    this.#writing = isText;
    this.#isPaused = true;
    this.#countdown.pause();
  }

  /** Restarts the clock for the next chunk. */
  resume(): void {
    this.#isPaused = false;
    this.#pieceMs = this.#heardMs = awakeMs();
    if (!this.#shortened) return this.#countdown.resume(true);
    this.#countdown.stop();
    this.#wait(this.#timeouts.ms);
  }

  stop(): void {
    this.#countdown.stop();
  }

  #wait(ms: number): void {
    this.#shortened = ms < this.#timeouts.ms;
    this.#countdown = new Countdown(ms, () => this.#judge());
  }

  #judge(): void {
    const { ms, byDefault } = this.#timeouts;
    if (byDefault === undefined) return this.#onEnd(ms);
    const { longestMs, thinks } = byDefault;
    byDefault.onSlow();
    const now = awakeMs();
    const taken = this.#heardMs !== undefined;
    const thinking =
      !this.#writing && (thinks === "always" || (thinks === "acknowledged" && taken));
    const silentLeftMs = thinking ? ms : (this.#heardMs ?? -Infinity) + ms - now;
    const leftMs = Math.min(silentLeftMs, this.#pieceMs + longestMs - now);
    if (leftMs > 0) this.#wait(leftMs);
    else this.#onEnd(silentLeftMs > 0 ? longestMs : ms);
  }
}
