import { MeshError, canceledError, isMeshError, sleep, type Duration } from "@plexus/core";
import { isRefusal } from "../../runtime/retry-until-decided.ts";
import { nowMs } from "../../base/clock.ts";
import { decodeRecord, encodeRecord, type LeaseRecord } from "./record.ts";
import { heldUntilMs, renewalMs, writeTimeoutMs } from "./expiry.ts";
import type { StaleLeases } from "./stale-leases.ts";
import type { Logger } from "../../base/log.ts";
import type { LeaseStore } from "../../transport/stores/lease-store.ts";

/** Options of `mesh.lease()`. */
export interface LeaseOptions {
  /** How long the lease lasts after its last renewal, from 500 ms to 1 day. Default 10 s. It is renewed every third of the ttl. */
  readonly ttl?: Duration;
  /** How long to wait for the lease. 0 tries once. Default 30 s. */
  readonly wait?: Duration;
  /** Cancels the wait for the lease. */
  readonly signal?: AbortSignal;
}

/** A lease that this process has acquired; disposing releases it. */
export interface Lease extends AsyncDisposable {
  readonly name: string;
  /**
   * The fencing token, higher than that of every earlier holder of any lease in this mesh. The protected resource should refuse a token
   * that is lower than the highest it has seen.
   */
  readonly token: number;
  /** Whether the lease is held at this moment, by this process's own clock. No other process acquires it while this is true. */
  readonly held: boolean;
  /** Fires when the lease is lost (`FENCED`) or released (`CANCELED`). */
  readonly signal: AbortSignal;
  /** Frees the lease for the next process. Never rejects: a record that cannot be removed now is removed later, or expires. */
  release(): Promise<void>;
}

/** How holding a lease ended. */
export type LeaseEnd = "released" | "lost";

/** The services that a lease needs from the connection that acquired it. */
export interface LeaseContext {
  readonly store: LeaseStore;
  readonly staleLeases: StaleLeases;
  readonly log: Logger;
  /** Set if another JetStream domain could grant the same lease. The error explains why. */
  readonly split: MeshError | undefined;
  /** Called when the lease is released or lost. */
  ended(lease: HeldLease, how: LeaseEnd): void;
}

/** The write that acquired a lease. */
export interface Acquisition {
  readonly name: string;
  readonly key: string;
  readonly record: LeaseRecord;
  readonly revision: number;
  /** The time just before the write was sent, by this process's clock. */
  readonly sentMs: number;
}

const RETRY_MS = 100;

/** A held lease. It renews itself, and counts as lost once a renewal is overdue. */
export class HeldLease implements Lease {
  readonly name: string;
  readonly token: number;
  readonly #context: LeaseContext;
  readonly #key: string;
  readonly #record: LeaseRecord;
  readonly #ended = new AbortController();
  #state: { kind: "held"; untilMs: number } | { kind: LeaseEnd };
  #revision: number;
  /** The broker's reason for refusing the last renewal, for the error message. */
  #hindrance = "";
  #renewing: Promise<void> = Promise.resolve();
  #renewal: NodeJS.Timeout | undefined;
  #expiry: NodeJS.Timeout | undefined;

  constructor(context: LeaseContext, { name, key, record, revision, sentMs }: Acquisition) {
    this.name = name;
    this.token = revision;
    this.#context = context;
    this.#key = key;
    this.#record = { ...record, token: revision };
    this.#revision = revision;
    this.#state = { kind: "held", untilMs: heldUntilMs(sentMs, record.ttlMs) };
    this.#awaitExpiry();
    this.#renewAt(renewalMs(sentMs, record.ttlMs));
  }

  get held(): boolean {
    return this.#state.kind === "held" && nowMs() < this.#state.untilMs;
  }

  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  async release(): Promise<void> {
    if (this.abandon()) await this.#letGo();
  }

  /** Stops renewing the lease and lets it expire. Returns false if the lease had already ended. */
  abandon(): boolean {
    return this.#end("released", canceledError(`Lease ${this.name} was released.`));
  }

  /**
   * Checks after an outage that the broker still has the lease's record. If not, others can acquire the lease at once, so it must end now
   * and not at its next renewal.
   * @param rewound true if the store has lost writes, so that an older record is not just the answer of a lagging replica
   */
  async verify(rewound: boolean): Promise<void> {
    while (this.held) {
      const found = await this.#context.store.read(this.#key).catch(() => "unknown" as const);
      if (found === "unknown") await sleep(RETRY_MS);
      else if (found && decodeRecord(found.value)?.nonce === this.#record.nonce) return;
      else if (!rewound && (found?.revision ?? 0) < this.#revision) return;
      else this.#lose("the broker does not have its record any more");
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  #renewAt(dueMs: number): void {
    this.#renewal = after(dueMs - nowMs(), () => {
      this.#renewing = this.#renew();
    });
  }

  async #renew(): Promise<void> {
    if (!this.#checkTime()) return;
    if (this.#context.split) return this.#lose("another JetStream domain may have granted it, too");
    const { ttlMs } = this.#record;
    const sentMs = nowMs();
    let dueMs = sentMs + RETRY_MS;
    try {
      const record = encodeRecord(this.#record);
      const timeoutMs = writeTimeoutMs(ttlMs);
      this.#revision = await this.#context.store.write(
        this.#key,
        record,
        this.#revision,
        timeoutMs,
      );
      if (!this.#checkTime()) return; // a lease that has been reported as expired must stay expired
      this.#state = { kind: "held", untilMs: heldUntilMs(sentMs, ttlMs) };
      this.#hindrance = "";
      dueMs = renewalMs(sentMs, ttlMs);
    } catch (error) {
      if (isRefusal(error)) this.#hindrance = `. ${error.message.replace(/\.$/, "")}`;
      this.#context.log.debug({ err: error, lease: this.name }, "lease not renewed, trying again");
      if (isMeshError(error, "CONFLICT")) await this.#whoHasIt();
    }
    if (this.#state.kind !== "held") return;
    this.#awaitExpiry();
    this.#renewAt(dueMs);
  }

  /**
   * Finds out why a renewal conflicted. Either an unacknowledged earlier renewal was applied, and the next renewal builds on its revision,
   * or another process holds the lease. Only an acknowledged renewal extends the lease.
   */
  async #whoHasIt(): Promise<void> {
    const found = await this.#context.store.read(this.#key).catch(() => "unknown" as const);
    if (found === "unknown") return;
    const record = found && decodeRecord(found.value);
    if (found && record?.nonce === this.#record.nonce) this.#revision = found.revision;
    else if (found && found.revision < this.#revision) return; // a stale read from a lagging replica
    else if (record) this.#lose(`${record.holder} holds it now`);
    else this.#lose("its record was removed");
  }

  #awaitExpiry(): void {
    if (this.#state.kind !== "held") return;
    clearTimeout(this.#expiry);
    this.#expiry = after(this.#state.untilMs - nowMs(), () => {
      if (this.#checkTime()) this.#awaitExpiry(); // timers may be a fraction of a ms early
    });
  }

  /** Returns whether the lease is still held, and marks it as lost if it has expired. */
  #checkTime(): boolean {
    if (this.held) return true;
    if (this.#state.kind !== "held") return false;
    this.#lose(`it was not renewed within ${this.#record.ttlMs} ms${this.#hindrance}`);
    void this.#letGo(); // after a pause of this process the record may remain, so remove it to spare others the wait
    return false;
  }

  #lose(why: string): void {
    const reason = new MeshError("FENCED", `Lease ${this.name} was lost: ${why}.`, {
      details: { token: this.token },
    });
    if (this.#end("lost", reason))
      this.#context.log.warn({ lease: this.name, token: this.token }, reason.message);
  }

  #end(how: LeaseEnd, reason: MeshError): boolean {
    if (this.#state.kind !== "held") return false;
    this.#state = { kind: how };
    clearTimeout(this.#renewal);
    clearTimeout(this.#expiry);
    this.#context.ended(this, how);
    this.#ended.abort(reason);
    return true;
  }

  /** Frees the lease at the broker, if the stored record is still this holder's. */
  async #letGo(): Promise<void> {
    await this.#renewing; // a renewal in flight may change the revision
    await this.#context.staleLeases.remove({
      key: this.#key,
      record: this.#record,
      revision: this.#revision,
    });
  }
}

/** `setTimeout` for a delay that may be negative. */
function after(ms: number, then: () => void): NodeJS.Timeout {
  return setTimeout(then, Math.max(ms, 0));
}
