import { isMeshError, oneAtATime, type InTurn } from "@plexus/core";
import { isBrokerTransient } from "../base/call-time.ts";
import { TO_MEND, type FailureKind } from "../base/failure.ts";
import type { Bucket, Entry, Fleet } from "../base/fleet.ts";
import type { Log } from "../base/log.ts";
import type { Breaker, BreakerState } from "./breaker.ts";
import type { PushbackGate } from "./pushback-gate.ts";
import { sharedBreaker, step, type BreakerInput, type SharedState } from "./shared-breaker.ts";

/** A model's deployment or a service behind `breaker()`, whose health a fleet shares. */
export interface Service {
  readonly id: string;
  /** The `id`, a dot, and what tells services with that id apart. The same in every process. */
  readonly sharedKey: string;
  readonly breaker: Breaker;
  readonly gate: PushbackGate;
  /** Called when an operator has lifted the service's lock. */
  unlock?(): void;
}

/** The state of a deployment or of a shared `breaker()`, as the fleet knows it. */
export interface HealthReport {
  /** The deployment's id, or the `name` of the `breaker()`. */
  readonly model: string;
  /** Distinguishes deployments with the same name and different API keys. `service` for a `breaker()`. */
  readonly key: string;
  readonly breaker: SharedState["state"];
  /** The process that is making the trial call to see whether the deployment has recovered. */
  readonly by?: string;
  /** The length of the pause that the provider asked for, counted from when it asked. */
  readonly coolingMs?: number;
  /** Set while a process skips the deployment: the fault that an operator has to fix, such as a refused key. */
  readonly locked?: string;
}

const STATES: Record<BreakerState, number> = { closed: 0, "half-open": 1, open: 2 };
const MAX_COOL_MS = 3_600_000;
/** Replaces a pause that an operator has lifted. A missing key could be a bucket that was lost. */
const LIFTED = 0;
/** Added to the whole ms of a pause, to mark that of an outage. */
const OF_OUTAGE = 0.5;
/** A lock is stored among the cool-downs, under its deployment's key with this suffix. So it pauses no other process. */
const LOCK = /-locked-\w+$/;
const lockKey = (sharedKey: string, kind: string): string => `${sharedKey}-locked-${kind}`;

interface Shared {
  readonly service: Service;
  breaker: ReturnType<typeof sharedBreaker>;
  /** True while the fleet's state is applied to the local breaker, so that the change is not published again. */
  applying: boolean;
  readonly inTurn: InTurn;
}

type Updates = Map<Bucket, (shared: Shared) => void>;
type Hear = (shared: Shared, entry: Entry, ageMs: number) => void;

/**
 * Shares the health of services across a fleet: open breakers, cool-downs, and which process makes the trial call. Without the broker,
 * each process relies on its own observations.
 */
export class Health {
  readonly #client: string;
  readonly #log: Log;
  readonly #states;
  readonly #breakers: Bucket;
  readonly #cooling: Bucket;
  readonly #shared = new Map<string, Shared>();
  /** The latest updates for services that this process has not used yet. */
  readonly #unused = new Map<string, Updates>();
  readonly #stops: (() => void)[] = [];

  constructor(fleet: Fleet, log: Log, member: string) {
    this.#client = member;
    this.#log = log;
    this.#states = fleet.meter.gauge(
      "plexus_breaker_state",
      "Of the breaker of a deployment or a shared service: 0 closed, 1 half-open, 2 open",
      ["model"],
    );
    ({ breakers: this.#breakers, cooling: this.#cooling } = buckets(fleet));
  }

  /** Starts sharing a service's health, and applies the updates already received for it. */
  add(service: Service): void {
    const log = this.#log;
    const shared: Shared = {
      service,
      breaker: sharedBreaker(this.#client),
      applying: false,
      inTurn: oneAtATime(),
    };
    this.#shared.set(service.sharedKey, shared);
    const gauge = this.#states.with({ model: service.id });
    gauge.value = STATES.closed;
    service.breaker.onChange((state) => {
      gauge.value = STATES[state];
      if (state !== "half-open")
        log.warn({ deployment: service.id, state }, `the breaker of ${service.id} is ${state}`);
      if (shared.applying || state === "half-open") return;
      const { only } = service.breaker;
      void this.#enqueueWrite(shared, {
        type: state === "open" ? "opened" : "recovered",
        only,
      }).catch((error: unknown) =>
        log.warn({ err: error }, "a breaker's state could not be shared"),
      );
    });
    for (const apply of this.#unused.get(service.sharedKey)?.values() ?? []) apply(shared);
    this.#unused.delete(service.sharedKey);
  }

  /** Starts watching the shared state. Resolves once the current entries are loaded. */
  async open(): Promise<void> {
    const hearBreaker: Hear = (shared, { value, revision }) =>
      this.#apply(shared, { type: "seen", record: value as SharedState, revision });
    const watching = this.#breakers.watch((entry) => this.#see(this.#breakers, entry, hearBreaker));
    await Promise.all([watching.then((stop) => this.#stops.push(stop)), this.#watchPauses()]);
  }

  /** A stored pause counts from when it was written, which may be long before this process began. */
  async #watchPauses(): Promise<void> {
    const earlier = new Map<string, Entry>();
    let isLoading = true;
    const stop = await this.#cooling.watch((entry) => {
      earlier.delete(entry.key);
      if (isLoading && entry.value !== undefined) earlier.set(entry.key, entry);
      else this.#see(this.#cooling, entry, hearPause);
    });
    isLoading = false;
    this.#stops.push(stop);
    const load = async (entry: Entry): Promise<void> => {
      // If the age cannot be read, the whole pause is the safe side.
      const ageMs = await this.#cooling.ageMs?.(entry.key).catch(() => 0);
      if (earlier.has(entry.key)) this.#see(this.#cooling, entry, hearPause, ageMs);
    };
    await Promise.all(Array.from(earlier.values(), load));
  }

  #see(bucket: Bucket, entry: Entry, hear: Hear, ageMs = 0): void {
    if (LOCK.test(entry.key)) {
      if (entry.value === undefined)
        this.#shared.get(entry.key.replace(LOCK, ""))?.service.unlock?.();
      return;
    }
    if (entry.value === undefined) return void this.#unused.get(entry.key)?.delete(bucket);
    const shared = this.#shared.get(entry.key);
    if (shared !== undefined) return hear(shared, entry, ageMs);
    const writtenMs = performance.now() - ageMs;
    const latest: Updates = this.#unused.get(entry.key) ?? new Map();
    latest.set(bucket, (added) => hear(added, entry, performance.now() - writtenMs));
    this.#unused.set(entry.key, latest);
  }

  /** Pauses this service for `ms` in all processes of the fleet. */
  coolDown(service: Service, ms: number, isOutage = false): void {
    const bounded = Math.min(Math.ceil(ms), MAX_COOL_MS);
    if (!service.gate.pause(bounded, isOutage)) return;
    this.#cooling
      .put(service.sharedKey, bounded + (isOutage ? OF_OUTAGE : 0), { ttl: bounded })
      .catch((error: unknown) => this.#log.warn({ err: error }, "a cool-down could not be shared"));
  }

  /** Shows operators that this process skips the service for `ms`. */
  reportLock({ sharedKey }: Service, kind: FailureKind, ms: number): void {
    this.#cooling
      .put(lockKey(sharedKey, kind), ms, { ttl: ms })
      .catch((error: unknown) => this.#log.info({ err: error }, "a lock could not be reported"));
  }

  /** Decides whether this process makes the fleet's one trial call through a half-open breaker. */
  async mayTry(service: Service): Promise<boolean> {
    const shared = this.#shared.get(service.sharedKey)!;
    try {
      const accepted = await this.#enqueueWrite(shared, { type: "due" });
      return accepted && !service.breaker.refuses;
    } catch (error) {
      if (isBrokerTransient(error)) return true;
      throw error;
    }
  }

  /** Stops watching, and resolves when all pending breaker updates are written. */
  async close(): Promise<void> {
    for (const stop of this.#stops.splice(0)) stop();
    await Promise.all([...this.#shared.values()].map(({ inTurn }) => inTurn(async () => {})));
  }

  #enqueueWrite(shared: Shared, input: BreakerInput): Promise<boolean> {
    return shared.inTurn(() => this.#write(shared, input));
  }

  /** Writes the breaker's next state by compare-and-set. Returns false if no write was needed or another process won. */
  async #write(shared: Shared, input: BreakerInput): Promise<boolean> {
    const key = shared.service.sharedKey;
    // The breaker may have left the half-open state while this write was queued.
    const { state, refuses } = shared.service.breaker;
    if (input.type === "due" && (refuses || state === "closed")) return !refuses;
    const { effects } = step(shared.breaker, input);
    for (const effect of effects) {
      if (effect.type !== "write") continue;
      try {
        // Store the breaker's new shared state. One transition of the state machine causes at most one write.
        const revision = await this.#breakers.put(key, effect.record, {
          revision: effect.revision,
        });
        this.#note(shared, effect.record, revision);
        return true;
      } catch (error) {
        const found = await this.#breakers.get(key);
        if (found) {
          const record = found.value as SharedState;
          this.#apply(shared, { type: "seen", record, revision: found.revision });
        } else shared.breaker = sharedBreaker(this.#client); // the broker has lost its in-memory bucket
        if (!isMeshError(error, "CONFLICT")) throw error;
      }
    }
    return false;
  }

  /** Records this process's own write, without applying it to the local breaker. */
  #note(shared: Shared, record: SharedState, revision: number): void {
    if (revision > shared.breaker.revision) {
      shared.breaker = { ...shared.breaker, seen: record, revision };
    }
  }

  #apply(shared: Shared, input: BreakerInput): void {
    const { next, effects } = step(shared.breaker, input);
    shared.breaker = next;
    const { breaker } = shared.service;
    shared.applying = true;
    try {
      for (const effect of effects) {
        if (effect.type === "open") breaker.open(effect.only);
        else if (effect.type === "close" && breaker.state !== "closed") breaker.close(effect.only);
      }
    } finally {
      shared.applying = false;
    }
  }
}

function hearPause({ service }: Shared, { value }: Entry, ageMs: number): void {
  const ms = Math.floor(value as number);
  if (value === LIFTED) service.gate.lift();
  else if (ms > ageMs) service.gate.pause(ms - ageMs, ms !== value);
}

function buckets(fleet: Pick<Fleet, "bucket">): { breakers: Bucket; cooling: Bucket } {
  return {
    breakers: fleet.bucket("breakers", { storage: "memory" }),
    cooling: fleet.bucket("cooldowns", { storage: "memory" }),
  };
}

/** All deployments that have ever tripped, are cooling down, or are locked. */
export async function readHealth(fleet: Pick<Fleet, "bucket">): Promise<HealthReport[]> {
  const { breakers, cooling } = buckets(fleet);
  if ((await breakers.exists?.()) === false) return [];
  const entries = await Promise.all((await cooling.keys()).map((key) => cooling.get(key)));
  const pauses = new Map(
    entries.flatMap((one) => (one?.value ? [[one.key, Math.floor(one.value as number)]] : [])),
  );
  const paused = [...pauses.keys()];
  const keys = new Set([...(await breakers.keys()), ...paused.map((key) => key.replace(LOCK, ""))]);
  return Promise.all(
    [...keys].toSorted().map(async (sharedKey) => {
      const state = await breakers.get(sharedKey);
      const record = (state?.value as SharedState | undefined) ?? { state: "closed" };
      const at = sharedKey.lastIndexOf(".");
      const [model, key] = [sharedKey.slice(0, at), sharedKey.slice(at + 1)];
      const report: HealthReport = { model, key, breaker: record.state };
      const trial = record.state === "probing" ? { by: record.by } : {};
      const lock = Object.entries(TO_MEND).find(([kind]) =>
        paused.includes(lockKey(sharedKey, kind)),
      );
      return Object.assign(
        report,
        trial,
        pauses.has(sharedKey) && { coolingMs: pauses.get(sharedKey) },
        lock && { locked: lock[1] },
      );
    }),
  );
}

/** Closes a deployment's breaker in all processes, without a trial call, and lifts its lock and its pause. Returns false if it has none of these. */
export async function closeBreaker(
  fleet: Pick<Fleet, "bucket" | "audit">,
  { model, key }: Pick<HealthReport, "model" | "key">,
): Promise<boolean> {
  const { breakers, cooling } = buckets(fleet);
  const sharedKey = `${model}.${key}`;
  const locks = (await cooling.keys()).filter((one) => one.startsWith(lockKey(sharedKey, "")));
  for (const lock of locks) await cooling.put(lock, undefined);
  const pauseMs = (await cooling.get(sharedKey))?.value as number | undefined;
  if (pauseMs) await cooling.put(sharedKey, LIFTED, { ttl: Math.ceil(pauseMs) });
  if (await breakers.get(sharedKey))
    await breakers.put(sharedKey, { state: "closed" } satisfies SharedState);
  else if (locks.length === 0 && !pauseMs) return false;
  fleet.audit?.record({ action: "breaker.close", target: model });
  return true;
}
