import { TAKES_PARTS, renewalMs, silence, type Envelope, type Renewal } from "@plexus/core";
import { controlFields } from "../control/control-message.ts";
import type { Runtime } from "../runtime.ts";

/**
 * In a request's `load` field, means that its deadline may be extended without limit. Any greater value also says that the sender can fetch
 * large messages in chunks.
 */
const UNLIMITED = TAKES_PARTS;
/** In a heartbeat's `seq` field, means that the heartbeat extends the request's default deadline. */
const RENEWS = 1;

/** Encodes in a request's `load` field the most ms to which its deadline may be extended. */
export function leewayField(limitMs: number, now: number): number {
  return limitMs === Infinity ? UNLIMITED : Math.max(UNLIMITED + 1, Math.ceil(limitMs - now));
}

/** True for a heartbeat that extends a deadline, because the handler is waiting for something that is still making progress. */
export function isRenewal({ name, seq }: Envelope): boolean {
  return seq === RENEWS && name === "heartbeat";
}

/** The new deadline after a renewal at `now`. All times are monotonic ms. */
export function renewedMs(deadlineMs: number, limitMs: number, now: number): number {
  return Math.max(deadlineMs, Math.min(limitMs, now + silence.ms));
}

/** The deadline renewal for a request, or undefined if the caller expects no heartbeats. */
export function renewalOf(
  runtime: Runtime,
  request: Requester,
  { load }: Envelope,
  arrivedMs: number,
  deadlineMs: number,
): Renewal | undefined {
  if (load === 0) return undefined;
  const limitMs = load === UNLIMITED ? Infinity : Math.max(deadlineMs, arrivedMs + load);
  return new Heartbeats(runtime, request, arrivedMs, deadlineMs, limitMs);
}

interface Requester {
  readonly id: string;
  readonly reply: string | undefined;
}

/** The host's side of an extendable deadline. Each extension sends the caller a heartbeat, so that both sides agree. */
class Heartbeats implements Renewal {
  readonly limitMs: number;
  readonly #runtime: Runtime;
  readonly #request: Requester;
  #sentMs: number;

  constructor(
    runtime: Runtime,
    request: Requester,
    arrivedMs: number,
    deadlineMs: number,
    limitMs: number,
  ) {
    this.#runtime = runtime;
    this.#request = request;
    this.limitMs = limitMs;
    // A call that inherited a short deadline needs its first heartbeat before the usual interval has passed.
    const hurried = deadlineMs < this.limitMs;
    this.#sentMs = hurried ? Math.min(arrivedMs, deadlineMs - silence.ms) : arrivedMs;
  }

  /** Extends the deadline, at most once per renewal interval, so that a quick handler sends no heartbeat. */
  move(deadlineMs: number, limitMs: number, now: number): number {
    const { id, reply } = this.#request;
    if (now - this.#sentMs < renewalMs() || reply === undefined) return deadlineMs;
    this.#sentMs = now;
    const runtime = this.#runtime;
    if (runtime.link.connected)
      runtime.outbox.add(reply, controlFields(runtime, "heartbeat", id, RENEWS));
    return renewedMs(deadlineMs, limitMs, now);
  }
}
