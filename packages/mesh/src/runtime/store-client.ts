import { MeshError, canceledError } from "@plexus/core";
import { nowMs } from "../base/clock.ts";
import type { JetStream } from "../transport/jetstream/jetstream.ts";
import {
  retryUntilDecided,
  unlessReconnected,
  untilConnected,
  type WriteRetryOptions,
} from "./retry-until-decided.ts";
import type { Runtime } from "./runtime.ts";

/** The retry settings of a {@link StoreClient}. */
export interface StoreClientOptions {
  /** Recreates the streams that the broker may have lost, or makes the next request do so. */
  readonly reopen?: () => Promise<unknown>;
  /** The default time limit for retrying a request. Default: retry until the broker accepts or refuses it. */
  readonly patienceMs?: number;
  /** If true, a request is retried right after a reconnection, even though its earlier attempt may still be running. */
  readonly overlapping?: boolean;
}

/** The retry options of one request. */
export interface RequestOptions extends Pick<WriteRetryOptions, "untilMs" | "refused"> {
  /** Returns true when the caller no longer needs the result. The retries then end with the last failure. */
  readonly unneeded?: () => boolean;
}

const PAUSE_MS = 250; // pause before resuming after a failure
/** A counter shared by all clients, because several clients of one connection may choose the same inbox name. */
let inboxes = 0;

/** One connection's access to a group of streams. Requests are retried until the broker accepts or refuses them. */
export class StoreClient<Store> {
  readonly runtime: Runtime;
  readonly js: JetStream;
  readonly store: Store;
  readonly #options: StoreClientOptions;
  #closed = false;

  constructor(runtime: Runtime, js: JetStream, store: Store, options: StoreClientOptions) {
    this.runtime = runtime;
    this.js = js;
    this.store = store;
    this.#options = options;
  }

  get closed(): boolean {
    return this.#closed;
  }

  /** A prefix for reply subjects that nothing else uses. */
  nextInbox(name: string): string {
    const { subjects, client } = this.runtime;
    return `${subjects.inbox(client)}.${name}.${inboxes++}`;
  }

  /**
   * Retries a request, across disconnections, until the broker accepts or refuses it. The request must be idempotent. Rejects with the
   * refusal, most often `CONFLICT`, or with the last failure once the deadline has passed.
   */
  retryUntilDecided<T>(
    request: () => Promise<T>,
    { unneeded, untilMs, refused }: RequestOptions = {},
  ): Promise<T> {
    const { patienceMs = Infinity, overlapping = false, reopen } = this.#options;
    return retryUntilDecided(this.runtime, overlapping ? () => this.#ask(request) : request, {
      untilMs: untilMs ?? (patienceMs === Infinity ? patienceMs : nowMs() + patienceMs),
      reopen,
      refused,
      closed: () => this.#closed || unneeded?.() === true,
    });
  }

  /** Restarts a failed subscription with `begin`, retrying without a time limit. Throws `CANCELED` once it is no longer needed. */
  async resume<T>(begin: () => Promise<T>, unneeded: () => boolean): Promise<T> {
    await untilConnected(this.runtime, PAUSE_MS);
    await this.#options.reopen?.();
    const attempt = async (): Promise<T> => {
      if (!this.#closed && !unneeded()) return begin();
      throw canceledError("The subscription has ended.");
    };
    return this.retryUntilDecided(attempt, { unneeded, untilMs: Infinity });
  }

  connectionLost(): void {
    this.js.connectionLost();
  }

  close(): void {
    this.#closed = true;
    this.js.close();
  }

  /** Fails at once without a connection, because the request would only time out. */
  async #ask<T>(request: () => Promise<T>): Promise<T> {
    if (this.runtime.link.connected) return unlessReconnected(this.runtime, request());
    throw new MeshError("NOT_CONNECTED", "There is no broker.");
  }
}
