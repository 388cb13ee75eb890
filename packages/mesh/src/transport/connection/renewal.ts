import type { NatsConnection } from "@nats-io/transport-node";
import { MeshError, backoffMs } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { denialIn, unauthorized } from "../permissions/denial.ts";
import type { Dialer } from "./dialer.ts";

/** Events about the lifetime of a process's credentials. Times are milliseconds since the epoch. */
export interface RenewalEvents {
  /** Reports when the current credentials expire, or Infinity if no expiry is known. */
  expiry(atMs: number): void;
  /** Called once per set of credentials when they expire soon and no newer ones are available. */
  expiring(atMs: number): void;
  /** Called when a connection with new credentials has replaced the old one. */
  renewed(): void;
}

/** The owner of a connection that can be replaced. */
export interface Holder {
  /** The current connection, or undefined while disconnected. */
  connection(): NatsConnection | undefined;
  moveTo(next: NatsConnection): Promise<void>;
  error(error: Error): void;
}

/** The subject on which the broker answers a user's request for its own account and permissions. */
export const ASK_USER = "$SYS.REQ.USER.INFO";

const LOOK_MS = 500;
const ANSWER_MS = 2_000;
const MAX_PAUSE_MS = 30_000;
const LONGER_MS = 500; // expiry times are whole seconds, so a smaller difference is measurement noise
const WARN_SHARE = 0.25;
const MAX_WARN_MS = 7 * 86_400_000;

/** Replaces the connection when its credential files change, or before credentials expire that a new login would extend. */
export class Renewal {
  readonly #dialer: Dialer;
  readonly #holder: Holder;
  readonly #events: RenewalEvents;
  #timer: NodeJS.Timeout | undefined;
  #closed = false;
  /** False until the expiry of the current login is known. */
  #known = false;
  #brokerTells = true;
  #endsAt = Infinity;
  #renewAt = Infinity;
  #warnAt = Infinity;
  /** No renewal is attempted before this monotonic time. */
  #pausedUntilMs = 0;
  #retries = 0;
  #reported = "";

  constructor(dialer: Dialer, holder: Holder, events: RenewalEvents) {
    this.#dialer = dialer;
    this.#holder = holder;
    this.#events = events;
    this.#later();
  }

  /** Called when the process has logged in again. */
  reconnected(): void {
    this.#known = false;
  }

  close(): void {
    this.#closed = true;
    clearTimeout(this.#timer);
  }

  #later(): void {
    if (this.#closed) return;
    const look = (): void =>
      void this.#look()
        .catch((error: unknown) => this.#failed(error as Error))
        .finally(() => this.#later());
    this.#timer = setTimeout(look, LOOK_MS).unref();
  }

  async #look(): Promise<void> {
    const connection = this.#holder.connection();
    if (connection === undefined) return;
    if (!this.#known) this.#plan(await this.#endOf(connection));
    if (await this.#dialer.readChangedFiles()) this.#beginAnew();
    if (Date.now() >= this.#warnAt) {
      this.#warnAt = Infinity;
      this.#events.expiring(this.#endsAt);
    }
    const outdated = this.#dialer.outdated(connection);
    const { endsAt, changing } = this.#dialer.shown(connection);
    // A new login cannot extend an expiry that is fixed in a file.
    const due = Date.now() >= this.#renewAt && (changing || this.#endsAt < endsAt - 4 * LONGER_MS);
    if (this.#closed || !(outdated || due) || nowMs() < this.#pausedUntilMs) return;
    const pauseMs = backoffMs({ firstMs: 2 * LOOK_MS, maxMs: MAX_PAUSE_MS }, ++this.#retries);
    this.#pausedUntilMs = nowMs() + Math.min(pauseMs, Math.abs(this.#endsAt - Date.now()) / 4);
    await this.#renew(connection, outdated);
  }

  async #renew(connection: NatsConnection, outdated: boolean): Promise<void> {
    const next = await this.#dialer.connectBeside(connection);
    try {
      const endsAt = await this.#endOf(next);
      const better = outdated || endsAt > this.#endsAt + LONGER_MS;
      if (!better || this.#holder.connection() === undefined) return await next.close();
      await this.#holder.moveTo(next);
      this.#plan(endsAt);
    } catch (error) {
      await next.close();
      throw error;
    }
    this.#beginAnew();
    if (!this.#closed) this.#events.renewed();
  }

  #beginAnew(): void {
    this.#pausedUntilMs = 0;
    this.#retries = 0;
    this.#reported = "";
  }

  #plan(endsAt: number): void {
    this.#known = true;
    if (endsAt === this.#endsAt) return;
    const leftMs = endsAt - Date.now();
    this.#endsAt = endsAt;
    this.#renewAt = Date.now() + leftMs * (0.4 + Math.random() * 0.2); // jitter, so that processes do not all renew at once
    this.#warnAt = endsAt - Math.min(leftMs * WARN_SHARE, MAX_WARN_MS);
    this.#events.expiry(endsAt);
  }

  /** When a connection's login expires. For a user admitted by an auth callout, only the broker knows that. */
  async #endOf(connection: NatsConnection): Promise<number> {
    const { endsAt, decidesEnd } = this.#dialer.shown(connection);
    if (decidesEnd || !this.#brokerTells) return endsAt;
    try {
      const answer = await connection.request(ASK_USER, "", { timeout: ANSWER_MS });
      const leftNs = answer.json<{ data?: { expires?: number } }>().data?.expires;
      return leftNs ? Math.min(endsAt, Date.now() + leftNs / 1e6) : endsAt;
    } catch (error) {
      if (denialIn(error)) this.#brokerTells = false;
      return endsAt;
    }
  }

  #failed(cause: Error): void {
    const denial = denialIn(cause);
    const reason = denial ? unauthorized(denial, cause) : cause;
    if (this.#closed || reason.message === this.#reported) return;
    this.#reported = reason.message;
    const text = `The credentials were not renewed; this process keeps its connection and tries again. ${reason.message}`;
    this.#holder.error(
      new MeshError(reason instanceof MeshError ? reason.code : "NOT_CONNECTED", text),
    );
  }
}
