import { isBrokerTransient } from "../base/call-time.ts";
import type { Bucket, Fleet } from "../base/fleet.ts";
import type { Log } from "../base/log.ts";
import { NO_USAGE, nanoSaved } from "../base/usage.ts";
import { addSavings, type SavingsRow } from "./savings.ts";

/** One agent's usage of one deployment. */
export interface UsageRow {
  readonly agent: string;
  readonly model: string;
  readonly calls: number;
  readonly failed: number;
  readonly inputTokens: number;
  readonly outputTokens: number;
  readonly nanoUsd: number;
  /** Input tokens read from the provider's prompt cache. This field and the next two are absent if the cache was not used. */
  readonly cachedTokens?: number;
  /** Tokens of the input that the provider has written to its cache. */
  readonly cacheWriteTokens?: number;
  /** Nano-dollars saved by the provider's cache, minus the surcharge for writes. */
  readonly cacheSavedNanoUsd?: number;
  /** Set if some attempts had no price. `nanoUsd` leaves them out. */
  readonly unpriced?: true;
}

interface DayRecord {
  readonly rows: readonly UsageRow[];
  readonly savings?: readonly SavingsRow[];
  /** Spending by minute for the hour before this record was written. Minutes without spending or unpriced attempts are left out. */
  readonly minutes?: readonly (readonly [minute: number, nanoUsd: number, unpriced?: boolean])[];
}

/** The cost of one minute. `unpriced` is true if it leaves out attempts without a price. */
type Spent = readonly [nanoUsd: number, unpriced: boolean];

const HOUR = 60;
const minuteNow = (): number => Math.floor(Date.now() / 60_000);

const WRITE_EVERY_MS = 2_000;
const ledgers = new WeakMap<Fleet, UsageLedger>();

/**
 * Usage by agent, model and day. Each process adds up its own calls and writes the sums a little later. The ledger is for people to
 * read; budgets do the limiting.
 */
export class UsageLedger {
  readonly #bucket: Bucket;
  readonly #fleet: Fleet;
  readonly #log: Log;
  #failing = false;
  #day = "";
  #rows = new Map<string, UsageRow>();
  #savings = new Map<string, SavingsRow>();
  readonly #minutes = new Map<number, Spent>();
  #timer: NodeJS.Timeout | undefined;
  #writing = Promise.resolve();
  /** Records not yet written, by key. The previous day's record may still be waiting for the broker. */
  readonly #unwritten = new Map<string, DayRecord>();

  /** Returns the connection's ledger. There must be only one, because a ledger overwrites its connection's record. */
  static of(fleet: Fleet, log: Log): UsageLedger {
    if (!ledgers.has(fleet)) ledgers.set(fleet, new UsageLedger(fleet, log));
    return ledgers.get(fleet)!;
  }

  private constructor(fleet: Fleet, log: Log) {
    this.#bucket = usageBucket(fleet);
    this.#fleet = fleet;
    this.#log = log;
  }

  /** Adds an attempt and its charge. An attempt without usage was free. */
  add(
    {
      agent,
      model,
      ok,
      unpriced,
    }: { agent: string; model: string; ok: boolean; unpriced: boolean },
    nanoUsd: number,
    usage = NO_USAGE,
  ): void {
    const day = new Date().toISOString().slice(0, 10);
    if (day !== this.#day) {
      void this.flush();
      this.#rows = new Map();
      this.#savings = new Map();
      this.#minutes.clear();
      this.#day = day;
    }
    const { inputTokens, outputTokens } = usage;
    addRow(this.#rows, {
      agent,
      model,
      calls: 1,
      failed: Number(!ok),
      inputTokens,
      outputTokens,
      nanoUsd,
      ...cacheSums({}, { ...usage, cacheSavedNanoUsd: nanoSaved(usage) }),
      ...(unpriced && { unpriced }),
    });
    if (nanoUsd || unpriced) addSpent(this.#minutes, minuteNow(), [nanoUsd, unpriced]);
    this.#timer ??= setTimeout(() => void this.flush(), WRITE_EVERY_MS).unref();
  }

  /** Adds a call under the policy `cheapFirst`, to the day of the last attempt. */
  addSavings(row: SavingsRow): void {
    addSavings(this.#savings, row);
    this.#timer ??= setTimeout(() => void this.flush(), WRITE_EVERY_MS).unref();
  }

  /** Writes the pending totals to the broker. */
  flush(): Promise<void> {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    if (this.#rows.size === 0) return Promise.resolve();
    for (const minute of this.#minutes.keys())
      if (minute <= minuteNow() - HOUR) this.#minutes.delete(minute);
    this.#unwritten.set(`${this.#day}.${this.#fleet.client}`, {
      rows: [...this.#rows.values()],
      ...(this.#savings.size > 0 && { savings: [...this.#savings.values()] }),
      ...(this.#minutes.size > 0 && {
        minutes: Array.from(this.#minutes, ([minute, spent]) => [minute, ...spent] as const),
      }),
    });
    return (this.#writing = this.#writing.then(() => this.#write()));
  }

  /** Writes the pending records, and logs a failure instead of rejecting. */
  async #write(): Promise<void> {
    try {
      for (const [key, record] of this.#unwritten) {
        await this.#bucket.put(key, record);
        if (this.#unwritten.get(key) === record) this.#unwritten.delete(key);
      }
      this.#failing = false;
    } catch (err) {
      if (!this.#failing)
        this.#log.warn({ err }, "the usage of models is not recorded; the next call tries again");
      this.#failing = true;
      if (isBrokerTransient(err) && !this.#fleet.closed)
        this.#timer ??= setTimeout(() => void this.flush(), WRITE_EVERY_MS).unref();
    }
  }
}

/** The bucket that stores the usage records. */
export function usageBucket(fleet: Pick<Fleet, "bucket">): Bucket {
  return fleet.bucket("usage", { storage: "file" });
}

/** Reads the fleet's usage on one day (`2026-11-26`, UTC) or on all days, with one row per agent and deployment. */
export async function readUsage(bucket: Bucket, day?: string): Promise<UsageRow[]> {
  const sums = new Map<string, UsageRow>();
  for (const { rows } of await readRecords(bucket, day)) for (const row of rows) addRow(sums, row);
  return [...sums.values()].toSorted((a, b) => b.nanoUsd - a.nanoUsd || b.calls - a.calls);
}

/** Reads the fleet's savings from the `cheapFirst` policy on one day or on all days, with one row per group. */
export async function readSavings(bucket: Bucket, day?: string): Promise<SavingsRow[]> {
  const sums = new Map<string, SavingsRow>();
  for (const { savings = [] } of await readRecords(bucket, day))
    for (const row of savings) addSavings(sums, row);
  return [...sums.values()].toSorted((a, b) => b.calls - a.calls);
}

/** Reads the fleet's spending in the last hour, keyed by the start of each minute in ms since the epoch. */
export async function readLastHour(bucket: Bucket): Promise<Map<number, Spent>> {
  const first = minuteNow() - HOUR + 1;
  const days = [first * 60_000, Date.now()].map((at) => new Date(at).toISOString().slice(0, 10));
  const records = await Promise.all([...new Set(days)].map((day) => readRecords(bucket, day)));
  const sums = new Map<number, Spent>();
  for (const [minute, nanoUsd, unpriced = false] of records
    .flat()
    .flatMap(({ minutes = [] }) => minutes))
    if (minute >= first) addSpent(sums, minute * 60_000, [nanoUsd, unpriced]);
  return sums;
}

function addSpent(sums: Map<number, Spent>, at: number, [nanoUsd, unpriced]: Spent): void {
  const [before, wasUnpriced] = sums.get(at) ?? [0, false];
  sums.set(at, [before + nanoUsd, wasUnpriced || unpriced]);
}

async function readRecords(bucket: Bucket, day: string | undefined): Promise<DayRecord[]> {
  if ((await bucket.exists?.()) === false) return [];
  const keys = (await bucket.keys()).filter(
    (key) => day === undefined || key.startsWith(`${day}.`),
  );
  const entries = await Promise.all(keys.map((key) => bucket.get(key)));
  return entries.flatMap((entry) => (entry?.value as DayRecord | undefined) ?? []);
}

/** Adds a row to the sum of its agent and deployment. */
function addRow(sums: Map<string, UsageRow>, row: UsageRow): void {
  const key = `${row.agent}\u0000${row.model}`;
  const before = sums.get(key);
  if (before === undefined) return void sums.set(key, row);
  const sum = {
    ...before,
    ...(row.unpriced && { unpriced: row.unpriced }),
    ...cacheSums(before, row),
  };
  for (const name of ["calls", "failed", "inputTokens", "outputTokens", "nanoUsd"] as const)
    sum[name] += row[name];
  sums.set(key, sum);
}

type CacheSums = Pick<UsageRow, "cachedTokens" | "cacheWriteTokens" | "cacheSavedNanoUsd">;

function cacheSums(a: CacheSums, b: CacheSums): CacheSums {
  const sum = (key: keyof CacheSums): number => (a[key] ?? 0) + (b[key] ?? 0);
  const [cachedTokens, cacheWriteTokens] = [sum("cachedTokens"), sum("cacheWriteTokens")];
  if (cachedTokens + cacheWriteTokens === 0) return {};
  return { cachedTokens, cacheWriteTokens, cacheSavedNanoUsd: sum("cacheSavedNanoUsd") };
}
