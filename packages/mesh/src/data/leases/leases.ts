import { MAX_TIMER_MS, MeshError, canceledError, escapeKey, onAbort, toMs } from "@plexus/core";
import { ElectionCandidate, type ElectOptions, type Election } from "./election.ts";
import { fastCounter, fastGauge, type Cell } from "../../base/metrics/histogram.ts";
import {
  HeldLease,
  type Lease,
  type LeaseEnd,
  type LeaseContext,
  type LeaseOptions,
} from "./lease.ts";
import { parseTtl } from "./expiry.ts";
import type { LockRecord } from "./record.ts";
import { StaleLeases } from "./stale-leases.ts";
import { LeaseView } from "./view.ts";
import type { Logger } from "../../base/log.ts";
import type { LeaseStore } from "../../transport/stores/lease-store.ts";
import { LeaseAcquisition, notObtained } from "./acquisition.ts";
import { newId, type Runtime } from "../../runtime/runtime.ts";

const DEFAULT_WAIT_MS = 30_000;
const MAX_VIEWS = 1_024; // the most leases whose last seen record is cached; each takes a few hundred bytes

/** Prefix of the keys of the locks' leases in the bucket. */
export const LOCKS = "lock";

/** Further options for acquiring a lease. */
interface ObtainOptions {
  readonly view?: LeaseView;
  readonly lock?: LockRecord | undefined;
  /** How long the caller waits. 0 tries once. Default: no limit. */
  readonly waitMs?: number;
}

/** A caller that waits for a lease. */
interface Waiting {
  readonly ended: AbortController;
  /** Resolves when the attempt to acquire the lease has no more broker requests in flight. */
  readonly settled: Promise<void>;
}

/** The leases and elections of one mesh connection. */
export class Leases implements LeaseContext {
  readonly store: LeaseStore;
  readonly staleLeases: StaleLeases;
  readonly log: Logger;
  readonly #runtime: Runtime;
  readonly #views = new Map<string, LeaseView>();
  readonly #waiting = new Set<Waiting>();
  readonly #held = new Set<HeldLease>();
  readonly #elections = new Set<ElectionCandidate>();
  readonly #gauge: Cell;
  readonly #transitions: Record<"acquired" | LeaseEnd, Cell>;
  #ignoreConnection: () => void;
  #closed = false;

  constructor(runtime: Runtime, store: LeaseStore) {
    this.#runtime = runtime;
    this.store = store;
    this.log = runtime.log;
    this.staleLeases = new StaleLeases(store, runtime.log);
    const { registry } = runtime.metrics;
    this.#gauge = fastGauge(registry, "plexus_leases_held", "Leases held", []).with({});
    const name = "plexus_lease_transitions_total";
    const transitions = fastCounter(registry, name, "Leases acquired, released, lost", ["event"]);
    this.#transitions = {
      acquired: transitions.with({ event: "acquired" }),
      released: transitions.with({ event: "released" }),
      lost: transitions.with({ event: "lost" }),
    };
    this.#ignoreConnection = this.#onReconnection();
    store.history.watch(() => {
      for (const view of this.#views.values()) view.rewound();
      for (const lease of this.#held) void lease.verify(true);
    });
  }

  get split(): MeshError | undefined {
    return this.#runtime.domains.split;
  }

  /** See `mesh.lease()`. */
  async acquire(
    name: string,
    options: LeaseOptions = {},
    view = this.view(name),
    lock?: LockRecord,
  ): Promise<Lease> {
    const ttlMs = parseTtl(options.ttl);
    const waitMs = options.wait === undefined ? DEFAULT_WAIT_MS : toMs(options.wait);
    const right = this.store.assertCanAcquire(view.key);
    if (right) await right;
    const { signal } = options;
    const ended = new AbortController();
    const ignore = onAbort(signal, () => ended.abort(noLongerWaiting(name, signal?.reason)));
    const expire = (): void => ended.abort(this.#timeout(name, view, waitMs));
    const timer = waitMs > 0 && setTimeout(expire, Math.min(waitMs, MAX_TIMER_MS));
    using _ = this.#runtime.quorum.watch(waitMs);
    try {
      return await this.obtain(name, ttlMs, ended, { view, lock, waitMs });
    } finally {
      if (timer) clearTimeout(timer);
      ignore();
    }
  }

  /** Throws `UNAUTHORIZED` if this user may not join the election. Check first, because no caller awaits the campaign itself. */
  assertPermitted(name: string): Promise<void> {
    return this.store.assertPermitted(this.view(name).key);
  }

  /** See `mesh.elect()`. */
  elect(name: string, options: ElectOptions): Election {
    if (this.#closed) throw closed();
    const election = new ElectionCandidate(this, this.view(name), name, options, () =>
      this.#elections.delete(election),
    );
    this.#elections.add(election);
    return election;
  }

  /** Resolves with the lease once it is acquired. Rejects with the reason of `ended` as soon as that is aborted. */
  async obtain(
    name: string,
    ttlMs: number,
    ended: AbortController,
    { view = this.view(name), lock, waitMs = Infinity }: ObtainOptions = {},
  ): Promise<HeldLease> {
    if (this.#closed) throw closed();
    if (this.split) throw this.split;
    ended.signal.throwIfAborted();
    const { client: holder, name: process } = this.#runtime;
    const nonce = newId();
    const record = { holder, name: process, nonce, ttlMs, ...(lock === undefined ? {} : { lock }) };
    const wanted = new LeaseAcquisition(this, view, name, record);
    return new Promise((resolve, reject) => {
      const stop = onAbort(ended.signal, () => reject(ended.signal.reason));
      const settled = (waitMs === 0 ? wanted.once() : wanted.run(ended.signal, waitMs)).then(
        (acquisition) => {
          const lease = new HeldLease(this, acquisition);
          this.#held.add(lease);
          this.#gauge.value = this.#held.size;
          this.#transitions.acquired.value++;
          resolve(lease);
          return ended.signal.aborted ? lease.release() : undefined; // too late: the caller has given up
        },
        (error: Error) => {
          reject(error);
          return wanted.withdraw();
        },
      );
      const waiting = { ended, settled };
      this.#waiting.add(waiting);
      void settled.finally(() => {
        this.#waiting.delete(waiting);
        stop();
      });
    });
  }

  /** Returns this process's cached knowledge of a lease, so that a later attempt knows how long the lease has gone without renewal. */
  view(name: string): LeaseView {
    if (typeof name !== "string" || name === "") {
      throw new MeshError("INVALID_CONTRACT", "A lease needs a name.");
    }
    return this.#view(escapeKey(name));
  }

  /** Like {@link view}, for the lease of a lock. Locks have their own namespace. */
  lockView(name: string): LeaseView {
    return this.#view(`${LOCKS}.${escapeKey(name)}`);
  }

  #view(key: string): LeaseView {
    let view = this.#views.get(key);
    if (view === undefined) {
      view = new LeaseView(this.store, key);
      this.#views.set(key, view);
      if (this.#views.size > MAX_VIEWS) this.#forget(view);
    }
    return view;
  }

  /** Called by a lease when it has ended. */
  ended(lease: HeldLease, how: LeaseEnd): void {
    this.#held.delete(lease);
    this.#gauge.value = this.#held.size;
    this.#transitions[how].value++;
  }

  /** Resigns from every election, gives up waiting, releases everything. */
  async close(): Promise<void> {
    this.#closed = true;
    await Promise.all([...this.#elections].map((election) => election.resign()));
    const closing = canceledError("The connection to the mesh is closing.");
    for (const { ended } of this.#waiting) ended.abort(closing);
    await Promise.all([...this.#waiting].map(({ settled }) => settled));
    await Promise.all([...this.#held].map((lease) => lease.release()));
    this.staleLeases.close();
    this.#ignoreConnection();
  }

  /** Evicts the oldest cached lease that nothing is watching, other than `newest`. */
  #forget(newest: LeaseView): void {
    for (const [key, view] of this.#views) {
      if (view.watched || view === newest) continue;
      this.#views.delete(key);
      return;
    }
  }

  /** After each reconnection, rereads the watched and held leases, which may have changed during the outage. */
  #onReconnection(): () => void {
    return this.#runtime.whenConnected(() => {
      for (const view of this.#views.values()) if (view.watched) void view.catchUp();
      for (const lease of this.#held) void lease.verify(false);
      this.#ignoreConnection = this.#onReconnection();
    });
  }

  #timeout(name: string, view: LeaseView, waitMs: number): MeshError {
    const { link, quorum } = this.#runtime;
    const code = view.revision !== undefined && link.connected ? "TIMEOUT" : "NOT_CONNECTED";
    if (code === "TIMEOUT" && !view.failure && !quorum.reason) return notObtained(code, name, view);
    const text = `Lease ${name}: the broker could not be asked within ${waitMs} ms.${quorum.reason}`;
    const details = code === "TIMEOUT" && quorum.isLacking ? { broker: true } : undefined;
    return new MeshError(code, text, { cause: view.failure, retryable: true, details });
  }
}

function closed(): MeshError {
  return new MeshError("NOT_CONNECTED", "The connection to the mesh is closed.");
}

function noLongerWaiting(name: string, cause: unknown): MeshError {
  return canceledError(`No longer waiting for lease ${name}.`, { cause });
}
