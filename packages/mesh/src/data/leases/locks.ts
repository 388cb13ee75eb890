import { setTimeout as sleep } from "node:timers/promises";
import { MeshError, mapConcurrently, toMs, type Duration, needing } from "@plexus/core";
import type { StoredBucket } from "../state/bucket.ts";
import { nowMs } from "../../base/clock.ts";
import type { Lease } from "./lease.ts";
import { freeFromMs } from "./expiry.ts";
import { decodeRecord } from "./record.ts";
import { LOCKS, type Leases } from "./leases.ts";
import { LockQueues, lockWaiters, type LockPlace, type LockWaiter } from "./lock-queue.ts";
import { Deadline } from "../../runtime/deadline.ts";
import { notObtained } from "./acquisition.ts";
import { isTransientWriteError, untilAdmitted } from "../../runtime/retry-until-decided.ts";
import { newId, type Runtime } from "../../runtime/runtime.ts";

/** Options of `mesh.lock()`. */
export interface LockOptions {
  /** Describes why the lock is needed. Waiting callers and `plexus locks` see this text. */
  readonly intent: string;
  /** How long to wait in the queue. 0 tries once. Default 30 s. */
  readonly wait?: Duration;
  /** How long the lock lasts after its holder dies, from 500 ms to 1 day. Default 10 s. */
  readonly ttl?: Duration;
  /** Cancels the wait for the lock. */
  readonly signal?: AbortSignal;
}

/** A lock that this process holds. Disposing releases it. Pass `token` as the `fence` option of writes to shared state. */
export interface Lock extends Lease {
  readonly intent: string;
}

/** A lock that is held or waited for, as operators see it. */
export interface LockInfo {
  readonly name: string;
  /** The current holder, or undefined if the lock is free. */
  readonly holder: (LockWaiter & { readonly token: number }) | undefined;
  /** The waiting callers, in the order in which they will get the lock. */
  readonly waiters: readonly LockWaiter[];
}

const DEFAULT_WAIT: Duration = "30s";
const MAX_INTENT = 500;
const READS_AT_ONCE = 64;
const RETRY_MS = 100;
const PATIENCE_MS = 500; // longest extra wait for the broker once the caller's wait is over

/** Locks are leases with a stated intent and a FIFO queue of waiters. */
export class Locks {
  readonly #runtime: Runtime;
  readonly #leases: Leases;
  readonly #queues: LockQueues;
  readonly #ended: AbortSignal;

  /**
   * @param queue the bucket that stores the waiters' entries
   * @param ended fires when the connection is closed
   */
  constructor(runtime: Runtime, leases: Leases, queue: StoredBucket, ended: AbortSignal) {
    this.#ended = ended;
    this.#runtime = runtime;
    this.#leases = leases;
    this.#queues = new LockQueues(queue, runtime.log, ended);
  }

  /** See `mesh.lock()`. */
  async acquire(name: string, options: LockOptions): Promise<Lock> {
    const intent = options?.intent;
    if (typeof name !== "string" || name === "") {
      throw new MeshError("INVALID_CONTRACT", "A lock needs a name.");
    }
    if (typeof intent !== "string" || intent === "" || intent.length > MAX_INTENT) {
      const text = `Lock ${name}: the intent is a text of 1 to ${MAX_INTENT} characters.`;
      throw new MeshError("INVALID_CONTRACT", text);
    }
    const { split } = this.#runtime.domains;
    if (split) throw split;
    const waitMs = toMs(options.wait ?? DEFAULT_WAIT);
    const view = this.#leases.lockView(name);
    const right = this.#leases.store.assertCanAcquire(view.key);
    if (right) await right;
    const take = (wait: number): Promise<Lease> =>
      this.#leases.acquire(name, { ...options, wait }, view, { name, intent, since: Date.now() });
    if (waitMs === 0) return asLock(await take(0), intent);
    const own = options.signal === undefined ? [] : [options.signal];
    const signal = AbortSignal.any([this.#ended, ...own]);
    using deadline = new Deadline(
      `Lock ${name}`,
      { timeout: waitMs, signal },
      this.#runtime.quorum,
    );
    deadline.throwIfExpired();
    const place = await this.#join(name, intent, deadline);
    try {
      await place.first(deadline.signal);
      deadline.throwIfExpired();
      return asLock(await take(Math.max(1, Math.ceil(deadline.untilMs - nowMs()))), intent);
    } catch (error) {
      if (error !== deadline.signal.reason || signal.aborted) throw error;
      // The wait in the queue timed out. Name the holder in the error, if the broker answers quickly.
      if (!(await inTime(view.refresh())) || this.#runtime.quorum.reason) throw error;
      if (view.record !== undefined) throw notObtained("TIMEOUT", name, view);
      throw new MeshError("TIMEOUT", (error as Error).message); // the broker is not at fault
    } finally {
      await inTime(place.leave());
    }
  }

  /** The locks that are held or waited for. */
  async list(): Promise<LockInfo[]> {
    const { store } = this.#leases;
    const [keys, waiting] = await Promise.all([
      store.keysIfAny(LOCKS),
      lockWaiters(this.#queues.bucket),
    ]).catch(needing({ right: "operates", kind: "operation", name: "inspect" }, "list locks"));
    const found = await mapConcurrently(keys, READS_AT_ONCE, (key) => store.look(key));
    const locks = new Map<string, LockInfo>();
    for (const entry of found) {
      const record = entry && decodeRecord(entry.value);
      if (record?.lock === undefined) continue;
      const { lock, holder: client, ttlMs, token = entry!.revision } = record;
      // Compares the broker's clock with this process's: good enough for a list.
      if (Date.now() > freeFromMs(entry!.storedAt, ttlMs)) continue;
      const holder = { client, intent: lock.intent, since: lock.since, token };
      locks.set(lock.name, { name: lock.name, holder, waiters: waiting.get(lock.name) ?? [] });
    }
    for (const [name, waiters] of waiting) {
      if (!locks.has(name)) locks.set(name, { name, holder: undefined, waiters });
    }
    return [...locks.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** Joins the end of the lock's queue, retrying across disconnections. */
  async #join(name: string, intent: string, deadline: Deadline): Promise<LockPlace> {
    for (;;) {
      const place = this.#place(name, intent);
      try {
        await deadline.race(place.join());
        return place;
      } catch (error) {
        void place.leave(); // the waiter's queue entry may have been written, and the next attempt uses a new one
        if (deadline.signal.aborted || !isTransientWriteError(error)) throw error;
        await untilAdmitted(this.#runtime, RETRY_MS);
      }
    }
  }

  #place(lock: string, intent: string): LockPlace {
    const { client } = this.#runtime;
    return this.#queues.place(newId(), { lock, client, intent, since: Date.now() });
  }
}

/** Resolves true if `work` succeeds within `PATIENCE_MS`. */
function inTime(work: Promise<void>): Promise<boolean> {
  const late = sleep(PATIENCE_MS, false, { ref: false });
  return Promise.race([
    work.then(
      () => true,
      () => false,
    ),
    late,
  ]);
}

function asLock(lease: Lease, intent: string): Lock {
  return {
    name: lease.name,
    intent,
    token: lease.token,
    get held() {
      return lease.held;
    },
    signal: lease.signal,
    release: () => lease.release(),
    [Symbol.asyncDispose]: () => lease.release(),
  };
}
