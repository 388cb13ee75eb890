import { isMeshError } from "@plexus/core";
import { usd } from "../base/amount.ts";
import type { Bucket, Fleet } from "../base/fleet.ts";
import type { Log } from "../base/log.ts";
import { changeBudget, holderKey, memberOf, seal } from "./budget-records.ts";
import { writeOff, type BudgetRecord } from "./budget.ts";

const BEAT_MS = 5_000;
/** The broker expires a heartbeat after this time, so no clocks need comparing. */
const SILENCE_MS = 20_000;
/** A process that was seen alive is not checked again within this time. */
const TRUSTED_MS = 8_000;

const signOf = (member: string): string => `holder.${member}`;

/**
 * Sends one process's heartbeats, and reclaims the grants of processes that send none. Mistaking a live process for dead costs no money:
 * the process cannot spend past its ceiling, and it corrects the record when it returns.
 */
export class Reclaimer {
  readonly #budgets: Bucket;
  /** Heartbeats are stored in the rate limit bucket, because it expires keys and every role with models may write to it. */
  readonly #signs: Bucket;
  readonly #member: string;
  readonly #log: Log | undefined;
  readonly #watched: () => readonly string[];
  readonly #timer: NodeJS.Timeout;
  /** When each process was last seen alive, on the `performance.now()` clock. */
  readonly #alive = new Map<string, number>();
  /** The ids of the budget shares whose process had no heartbeat at the last check. */
  #suspects = new Set<string>();
  #looking = false;
  #announced: Promise<void> | undefined;

  /** @param watched returns the budgets to check for dead holders */
  constructor(
    fleet: Fleet,
    budgets: Bucket,
    member: string,
    log: Log | undefined,
    watched: () => readonly string[],
  ) {
    this.#budgets = budgets;
    this.#signs = fleet.bucket("rates", { storage: "memory" });
    this.#member = member;
    this.#log = log;
    this.#watched = watched;
    this.#timer = setInterval(() => {
      if (fleet.closed) return this.close();
      if (this.#announced) void this.#beat();
      if (!this.#looking) void this.#reclaimDead();
    }, BEAT_MS).unref();
  }

  /** Starts the heartbeats. Resolves after the first heartbeat, and never rejects. */
  announce(): Promise<void> {
    return (this.#announced ??= this.#beat());
  }

  /** Reclaims the grants of silent processes before a budget refuses a call. Resolves with false if none was freed. Never rejects. */
  async reclaim(budget: string, record: BudgetRecord): Promise<boolean> {
    try {
      let freed = false;
      for (const holder of await this.#silent(record))
        freed = (await this.#writeOff(budget, holder)) || freed;
      return freed;
    } catch {
      return false;
    }
  }

  close(): void {
    clearInterval(this.#timer);
  }

  async #beat(): Promise<void> {
    await this.#signs.put(signOf(this.#member), true, { ttl: SILENCE_MS }).catch(() => undefined); // the next heartbeat is the retry
  }

  /** Reclaims the shares of processes without a heartbeat at two checks in a row. After a broker outage, live processes need a moment. */
  async #reclaimDead(): Promise<void> {
    this.#looking = true;
    const before = this.#suspects;
    this.#suspects = new Set();
    for (const [member, seenMs] of this.#alive) {
      if (performance.now() - seenMs > TRUSTED_MS) this.#alive.delete(member);
    }
    try {
      for (const budget of this.#watched()) {
        const record = (await this.#budgets.get(budget))?.value as BudgetRecord | undefined;
        for (const holder of record ? await this.#silent(record) : []) {
          if (before.has(holder)) await this.#writeOff(budget, holder);
          else this.#suspects.add(holder);
        }
      }
    } catch {
      this.#suspects.clear(); // the broker is unreachable, so other processes cannot send heartbeats either
    }
    this.#looking = false;
  }

  async #silent({ granted }: BudgetRecord): Promise<string[]> {
    const holders = Object.keys(granted);
    const lives = await Promise.all(holders.map((holder) => this.#mayLive(memberOf(holder))));
    return holders.filter((_, i) => !lives[i]);
  }

  async #mayLive(member: string | undefined): Promise<boolean> {
    if (member === undefined || member === this.#member || this.#alive.has(member)) return true;
    if ((await this.#signs.get(signOf(member))) === undefined) return false;
    this.#alive.set(member, performance.now());
    return true;
  }

  /** Reclaims a dead process's budget share. False if this role may not write that process's record; a wider role reclaims it then. */
  async #writeOff(budget: string, holder: string): Promise<boolean> {
    const last = await seal(this.#budgets, holderKey(budget, holder)).catch((error: unknown) => {
      if (!isMeshError(error, "UNAUTHORIZED")) throw error;
    });
    if (!last) return false;
    const changed = await changeBudget(this.#budgets, budget, (record) =>
      record && holder in record.granted ? writeOff(record, holder, last) : undefined,
    );
    const assumed = changed?.assumed?.[holder];
    if (assumed === undefined) return true;
    this.#log?.warn(
      { budget, holder, usd: usd(assumed.nanoUsd), tokens: assumed.tokens },
      `a process that used budget ${budget} is gone. What its last calls may have cost counts as spent, and the rest of its reservation is free again`,
    );
    return true;
  }
}
