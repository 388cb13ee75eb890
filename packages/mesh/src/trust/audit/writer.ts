import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import {
  AuditChain,
  settledWithin,
  sleep,
  timedEvent,
  type AuditBatch,
  type AuditEvent,
  type TimedEvent,
} from "@plexus/core";
import { closedError, isTransientWriteError } from "../../runtime/retry-until-decided.ts";
import { signerFor } from "./proofs.ts";
import type { AuditServices } from "./services.ts";

const GATHER_MS = 100;
const GATHERED = 500; // with this many entries waiting, write without gathering more
/** The write queue length at which each kind of audit entry is dropped, so that calls and refusals cannot crowd out other entries. */
const CAPACITY = { call: 10_000, refusal: 15_000, other: 25_000 };
const MAX_BATCH_BYTES = 256 * 1024;
const HEAD_BYTES = 2_048; // the size of an empty batch, including its proof
const REFUSED_PAUSE_MS = 2_000;
const CLOSE_MS = 5_000;

/** Writes one connection's hash chain, one batch at a time. Entries that overflow the queue are dropped, and their count recorded. */
export class AuditWriter {
  readonly #services: AuditServices;
  readonly #subject: string;
  readonly #chain: AuditChain;
  readonly #closed = new AbortController();
  readonly #waiting: TimedEvent[] = [];
  /** The pending flushes, each with the number of entries that must be settled before it resolves. */
  readonly #flushes = new Map<PromiseWithResolvers<void>, number>();
  #taken = 0;
  #settled = 0;
  #lost: { count: number; since: number; until: number } | undefined;
  #timer: NodeJS.Timeout | undefined;
  #writing = false;
  #opened = false;
  /** The error with which the broker refuses the current batch. */
  #refusal: unknown;

  constructor(services: AuditServices) {
    const { subjects, trust, name, client } = services.runtime;
    this.#services = services;
    this.#subject = `${subjects.mesh}.audit.${trust?.principal.name ?? name}.${client}`;
    this.#chain = new AuditChain(this.#subject, { host: hostname(), pid: process.pid });
  }

  add(event: AuditEvent, kind: keyof typeof CAPACITY): void {
    if (this.#closed.signal.aborted) return;
    if (this.#waiting.length >= CAPACITY[kind]) return this.#lose();
    this.#waiting.push(timedEvent(event, Date.now()));
    this.#taken++;
    if (this.#writing) return;
    if (this.#waiting.length >= GATHERED) void this.#write();
    else this.#timer ??= setTimeout(() => void this.#write(), GATHER_MS);
  }

  /** Resolves when all entries added so far are stored, or recorded as lost. Rejects if the broker refuses them. */
  async flush(): Promise<void> {
    if (this.#settled === this.#taken) return;
    if (this.#closed.signal.aborted) throw closedError();
    if (this.#refusal !== undefined) throw this.#refusal;
    const flush = Promise.withResolvers<void>();
    this.#flushes.set(flush, this.#taken);
    void this.#write();
    await flush.promise;
  }

  async close(): Promise<void> {
    await settledWithin(this.flush(), CLOSE_MS);
    this.#closed.abort();
    clearTimeout(this.#timer);
    const count = this.#taken - this.#settled + (this.#lost?.count ?? 0);
    const text = `${count} of this process's entries may be missing from the audit trail`;
    if (count > 0) this.#services.runtime.log.error({ count }, text);
    this.#fail(closedError());
  }

  async #write(): Promise<void> {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    if (this.#writing) return;
    this.#writing = true;
    while (this.#waiting.length > 0) {
      const events = this.#next();
      const settled = this.#taken - this.#waiting.length;
      if (!(await this.#store(this.#chain.append(events)))) return;
      this.#settled = settled;
      for (const [flush, awaited] of this.#flushes) {
        if (awaited <= settled && this.#flushes.delete(flush)) flush.resolve();
      }
      if (this.#flushes.size === 0 && this.#waiting.length < GATHERED) break;
    }
    this.#writing = false;
    if (this.#waiting.length > 0) this.#timer = setTimeout(() => void this.#write(), GATHER_MS);
  }

  #next(): TimedEvent[] {
    const { link, client } = this.#services.runtime;
    let freeBytes = Math.min(MAX_BATCH_BYTES, link.maxPayload) - HEAD_BYTES;
    const over = this.#waiting.findIndex((event) => (freeBytes -= AuditChain.bytesOf(event)) < 0);
    const events = this.#waiting.splice(0, over < 0 ? Infinity : over);
    if (over === 0) {
      this.#waiting.shift(); // this entry exceeds the broker's message size
      this.#lose();
    }
    if (this.#lost === undefined) return events;
    const lost = {
      action: "audit.lost",
      target: client,
      outcome: "OVERLOADED",
      details: this.#lost,
    };
    this.#lost = undefined;
    return [...events, timedEvent(lost, Date.now())];
  }

  /** Retries until the batch is stored, because the chain cannot continue without it. Returns false if the connection closes first. */
  async #store(batch: AuditBatch): Promise<boolean> {
    const { runtime, js, store } = this.#services;
    // The id is random, because a member that could guess it could make the broker drop the batch as a duplicate.
    const headers = { "Nats-Msg-Id": randomUUID() };
    const attempt = async (): Promise<void> => {
      if (!this.#opened) await store.open();
      this.#opened = false; // after a failure, the broker may have lost the stream
      // Sign on each attempt, because the key must be valid when the batch is stored.
      await js.publish(this.#subject, this.#chain.encode(batch, signerFor(runtime)), { headers });
      this.#opened = true;
    };
    const { signal } = this.#closed;
    for (let logged = false; !signal.aborted; logged = true) {
      try {
        await this.#services.retryUntilDecided(attempt);
        this.#refusal = undefined;
        return true;
      } catch (error) {
        if (signal.aborted) break;
        if (!logged) runtime.log.error({ err: error }, "the audit trail cannot be written");
        this.#refusal = isTransientWriteError(error) ? undefined : error;
        this.#fail(error);
        await sleep(REFUSED_PAUSE_MS, signal).catch(() => undefined);
      }
    }
    return false;
  }

  #fail(error: unknown): void {
    for (const flush of this.#flushes.keys()) flush.reject(error);
    this.#flushes.clear();
  }

  #lose(): void {
    const now = Date.now();
    this.#lost ??= { count: 0, since: now, until: now };
    this.#lost.count++;
    this.#lost.until = now;
    this.#services.runtime.metrics.auditLost.value++;
  }
}
