import type { MeshError } from "@plexus/core";

/** NATS headers of a message that arrived, and the status in them (0 for none). */
export interface Headers {
  readonly code: number;
  /** The text after the status code. */
  readonly description: string;
  get(name: string, match?: "insensitive"): string;
  /** A header's last value, which is the broker's if the broker has added to the message's own. */
  last(name: string): string;
}

/** The callback of a subscription, called for each NATS message. */
export type OnMessage = (
  data: Uint8Array,
  subject: string,
  reply: string | undefined,
  headers: Headers | undefined,
) => void;

/** A NATS message whose subject and headers are decoded lazily, because they are rarely needed. */
export interface RawMessage {
  readonly subject: string;
  readonly data: Uint8Array;
  readonly reply?: string | undefined;
  readonly headers?: Headers | undefined;
  /** A faster way to the first value of a header with exactly this name. */
  header?(name: string): string | undefined;
}

/** Options of {@link Link.subscribe}. */
export interface SubscribeOptions {
  readonly queue?: string;
  /** Spreads bursts over several turns of the event loop; see {@link Pacer}. Order is kept among all paced subscriptions. */
  readonly paced?: boolean;
  /** Receives the broker's "no responders" answers; without it they are ignored. */
  readonly onNoResponders?: (subject: string) => void;
  /** Called when the broker refuses the subscription, immediately or later. No more messages arrive on it. */
  readonly onRefused?: (error: MeshError) => void;
}

export interface LinkSubscription {
  /** The error with which the broker refused the subscription, if any. Known once {@link Refusals.settled} has resolved. */
  readonly refusal: MeshError | undefined;
  /** Stops new messages; resolves when everything the broker had sent before has been handed over. */
  drain(): Promise<void>;
  unsubscribe(): void;
}

/** Connection events. `lost` fires at once when the connection breaks, `restored` when it is back. */
export interface LinkEvents {
  lost(server: string): void;
  restored(server: string): void;
  error(error: Error): void;
  /** Called when the broker is reachable again but refuses this process's login. Called once per lost connection. */
  refused?(): void;
  /** Called after this process was paused, so that its knowledge of other processes may be outdated. */
  stoodStill?(): void;
}
