import { MeshError, isMeshError, onAbort, sleep } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Acquisition, LeaseContext } from "./lease.ts";
import { encodeRecord, type LeaseRecord } from "./record.ts";
import { heldUntilMs, writeTimeoutMs } from "./expiry.ts";
import type { LeaseView } from "./view.ts";

const RETRY_MS = 100;

/** Acquires one lease: waits until it is free, then claims it by compare-and-set. */
export class LeaseAcquisition {
  readonly #context: LeaseContext;
  readonly #view: LeaseView;
  readonly #name: string;
  readonly #record: LeaseRecord;
  /** The expected revision of a write that was not acknowledged in time, and that the broker may have applied or may still apply. */
  #doubtful: number | undefined;

  constructor(context: LeaseContext, view: LeaseView, name: string, record: LeaseRecord) {
    this.#context = context;
    this.#view = view;
    this.#name = name;
    this.#record = record;
  }

  /** Waits until the lease is acquired, or until `ended` is aborted. */
  async run(ended: AbortSignal, waitMs: number): Promise<Acquisition> {
    const untilMs = nowMs() + waitMs;
    let news = Promise.withResolvers<undefined>();
    const wake = (): void => news.resolve(undefined);
    const unwatch = this.#view.watch(wake);
    const ignore = onAbort(ended, wake);
    try {
      for (;;) {
        ended.throwIfAborted();
        news = Promise.withResolvers();
        const { failure } = this.#view;
        if (failure !== undefined && !isMeshError(failure, "NOT_CONNECTED")) throw failure;
        if (nowMs() + this.#view.freeInMs() > untilMs) void this.#view.checkAge();
        const acquired = this.#mayTake ? await this.#tryToTake() : await news.promise;
        if (acquired) return acquired;
      }
    } finally {
      ignore();
      unwatch();
    }
  }

  /** Takes the lease if it is free now, else throws `CONFLICT`. */
  async once(): Promise<Acquisition> {
    await this.#view.refresh();
    if (!this.#mayTake) await this.#view.checkAge();
    const acquired = this.#mayTake ? await this.#take() : undefined;
    if (acquired) return acquired;
    throw notObtained("CONFLICT", this.#name, this.#view);
  }

  /** After the caller gives up, removes any record that an attempt may have written, so that others need not wait for its expiry. */
  async withdraw(): Promise<void> {
    const revision = this.#doubtful;
    if (revision === undefined) return;
    await this.#context.staleLeases.remove({ key: this.#view.key, record: this.#record, revision });
  }

  /** True if the record is from our own unacknowledged write. Nobody relies on that record, so it may be replaced at once. */
  get #ours(): boolean {
    return this.#view.record?.nonce === this.#record.nonce;
  }

  get #mayTake(): boolean {
    return this.#ours || this.#view.freeInMs() === 0;
  }

  async #tryToTake(): Promise<Acquisition | undefined> {
    const { revision } = this.#view;
    try {
      const acquired = await this.#take();
      // The broker also refuses a write while an earlier write of ours is not yet applied, so pause before retrying.
      if (!acquired && this.#view.revision === revision) await sleep(RETRY_MS);
      return acquired;
    } catch (error) {
      if (!isMeshError(error, "NOT_CONNECTED")) throw error;
      this.#view.failure = error;
      await sleep(RETRY_MS);
      return undefined;
    }
  }

  /** Tries once to claim the lease. Returns undefined if another process was faster, or the confirmation came after the ttl. */
  async #take(): Promise<Acquisition | undefined> {
    if (this.#context.split) throw this.#context.split;
    const seen = this.#view.revision!;
    const sentMs = nowMs();
    let revision: number;
    try {
      revision = await this.#write(encodeRecord(this.#record));
    } catch (error) {
      if (!isMeshError(error, "CONFLICT")) {
        if (!isMeshError(error, "UNAUTHORIZED")) this.#doubtful = seen;
        throw error;
      }
      if (this.#view.revision === seen) await this.#view.refresh();
      return undefined;
    }
    this.#view.note(revision, this.#record);
    if (nowMs() >= heldUntilMs(sentMs, this.#record.ttlMs)) {
      this.#doubtful = revision;
      return undefined;
    }
    return { name: this.#name, key: this.#view.key, record: this.#record, revision, sentMs };
  }

  #write(value: Uint8Array): Promise<number> {
    const timeoutMs = writeTimeoutMs(this.#record.ttlMs);
    return this.#context.store.write(this.#view.key, value, this.#view.revision!, timeoutMs);
  }
}

/** The error for a lease that was not obtained. Its details give the holder and the time that the holder has left to renew. */
export function notObtained(
  code: "CONFLICT" | "TIMEOUT",
  name: string,
  view: LeaseView,
): MeshError {
  const { holder, record } = view;
  const expiresInMs = Math.ceil(view.freeInMs());
  const intent = holder && record?.lock?.intent;
  const purpose = intent === undefined ? "" : ` (to ${JSON.stringify(intent)})`;
  const who = holder
    ? `${holder.holder} holds it${purpose} and has ${expiresInMs} ms to renew it`
    : "other requests for it were faster, or are not decided yet";
  return new MeshError(
    code,
    `${record?.lock ? "Lock" : "Lease"} ${name} was not obtained: ${who}.`,
    {
      details: {
        holder: holder?.holder,
        token: holder?.token,
        expiresInMs,
        ...(intent === undefined ? {} : { intent }),
      },
      retryable: true,
    },
  );
}
