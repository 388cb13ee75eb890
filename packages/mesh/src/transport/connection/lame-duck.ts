import type { NatsConnection } from "@nats-io/transport-node";
import { MeshError, backoffMs, sleep } from "@plexus/core";
import type { Dialer } from "./dialer.ts";
import type { Holder } from "./renewal.ts";

/** The events of a connection whose broker is shutting down. */
export interface LameDuckEvents {
  /** Called when a connection to `server` has replaced the old one. */
  evaded(server: string): void;
}

const BACKOFF = { firstMs: 100, maxMs: 1_000 };

/**
 * Moves from a broker that has announced its shutdown (lame duck mode) to another broker of its cluster, retrying for as long as the old
 * connection lasts. A broker without a cluster is not left, because no other broker has its subscriptions and streams.
 */
export class LameDuck {
  readonly #dialer: Dialer;
  readonly #holder: Holder;
  readonly #events: LameDuckEvents;
  /** The id of the broker that is being left. */
  #leaving: string | undefined;

  constructor(dialer: Dialer, holder: Holder, events: LameDuckEvents) {
    this.#dialer = dialer;
    this.#holder = holder;
    this.#events = events;
    if (holder.connection()?.info?.ldm) this.announced();
  }

  /** Called when the current broker announces its shutdown. */
  announced(): void {
    const info = this.#holder.connection()?.info;
    if (info?.cluster === undefined || this.#leaving === info.server_id) return;
    this.#leaving = info.server_id;
    void this.#leave(info.server_id, info.server_name);
  }

  async #leave(broker: string, name: string): Promise<void> {
    let logged = false;
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#move(broker);
      } catch (cause) {
        if (this.#at(broker) === undefined) return;
        if (!logged && backoffMs(BACKOFF, attempt) === BACKOFF.maxMs) {
          logged = true;
          const text = `Broker ${name} shuts down, and no other one has taken this process yet (${(cause as Error).message}). Calls that are under way when it closes the connection may fail.`;
          this.#holder.error(new MeshError("NOT_CONNECTED", text, { cause }));
        }
      }
      await sleep(backoffMs(BACKOFF, attempt));
    }
  }

  async #move(broker: string): Promise<void> {
    const old = this.#at(broker);
    if (old === undefined) return;
    const next = await this.#dialer.connectElsewhere(old);
    try {
      if (this.#at(broker) === undefined) return await next.close();
      await this.#holder.moveTo(next);
    } catch (error) {
      await next.close();
      throw error;
    }
    if (this.#holder.connection() === next) this.#events.evaded(next.getServer());
  }

  /** The current connection, if it still leads to this broker. A reconnection or a credential renewal may have moved it already. */
  #at(broker: string): NatsConnection | undefined {
    const connection = this.#holder.connection();
    return connection?.info?.server_id === broker ? connection : undefined;
  }
}
