import { setImmediate as nextTurn } from "node:timers/promises";
import { isMeshError, oneAtATime, sleep } from "@plexus/core";
import { NOTHING, fitsIn, isSame, larger, minus, plus, type Amount } from "../base/amount.ts";
import {
  crossed,
  fold,
  follow,
  force,
  refundAssumed,
  grant,
  shouldReport,
  keep,
  newBudget,
  roomFor,
  recordSpending,
  used,
  type BudgetRecord,
  type HolderRecord,
} from "./budget.ts";
import { BudgetExceeded, heldBy, refuse } from "./budget-exceeded.ts";
import { changeBudget, holderKey, newHolder } from "./budget-records.ts";
import { Ceiling } from "./ceiling.ts";
import type { BudgetSettings } from "./budget-settings.ts";
import type { Bucket } from "../base/fleet.ts";
import { WaitingCalls } from "./waiting-calls.ts";
import { putIf } from "../base/update-entry.ts";

const RETRY_MS = 200;
const IDLE_MS = 2_000;
const CLOSING_MS = 3_000; // how long `close` waits for an unreachable broker

/**
 * One process's share of one budget. Calls reserve from a grant, usually without contacting the broker. The process keeps its own record of
 * how much its calls have cost, and of the most that they may have cost: its {@link Ceiling}.
 */
export class BudgetHolder {
  readonly settings: BudgetSettings;
  readonly #bucket: Bucket;
  readonly #budget: string;
  readonly #client: string;
  #holder: string;
  #recorded = NOTHING;
  /** This process's former ids in the budget, whose shares were revoked, with each id's spending. Kept until the budget is corrected. */
  readonly #former = new Map<string, Amount>();
  readonly #ceiling = new Ceiling();
  #limited = { nanoUsd: true, tokens: true };
  #granted = NOTHING;
  #reserved = NOTHING;
  #raising = 0;
  #spent = NOTHING;
  /** True once the budget's record has listed this process. If the process later disappears from it, its share was revoked. */
  #listed = false;
  #main: { record: BudgetRecord; revision: number } | undefined;
  /** The revision of the record in which this process reports its spending, for compare-and-set. */
  #revision = 0;
  readonly #inTurn = oneAtATime();
  #flushing: Promise<void> | undefined;
  #dirty = false;
  #idle: NodeJS.Timeout | undefined;
  /** Calls that may fit once a call in flight has settled. */
  readonly #waiting = new WaitingCalls();
  #closed = false;
  #untilMs = Infinity;

  constructor(bucket: Bucket, budget: string, client: string, settings: BudgetSettings) {
    this.#bucket = bucket;
    this.#budget = budget;
    this.#client = client;
    this.#holder = newHolder(client, settings.onlySpends);
    this.settings = settings;
  }

  /**
   * Reserves an amount for a call. Returns a promise only if the broker must first raise this process's share or its spending ceiling. The
   * promise rejects with a {@link BudgetExceeded}, or with `NOT_CONNECTED` or `TIMEOUT` if the broker is unreachable.
   */
  reserve(need: Amount): Promise<void> | undefined {
    if (
      !this.#hasStatedLimit ||
      !this.#fits(need) ||
      !this.#ceiling.covers(this.#committed(need))
    ) {
      this.#raising++;
      return this.#secure(need).finally(() => this.#raising--);
    }
    this.#take(need);
    return undefined;
  }

  /** This process's even share of the amount that can still be reserved, according to the last record that it read. */
  async room(reread = false): Promise<Amount> {
    if (reread) await this.#inTurn(() => this.#read());
    while (this.#main === undefined) await this.#inTurn(async () => this.#main ?? this.#read());
    const committed = plus(this.#spent, this.#reserved);
    return roomFor(follow(this.#main.record, this.settings), this.#holder, committed);
  }

  /** Whether calls are in flight or spending is waiting to be recorded. */
  get busy(): boolean {
    const recording = this.#dirty || this.#flushing !== undefined;
    return recording || this.#raising > 0 || this.#inFlight;
  }

  /** Replaces a call's reservation with its actual cost. Resolves when that is recorded; undefined if there is nothing to record. */
  settle(reserved: Amount, actual: Amount): Promise<void> | undefined {
    this.#reserved = minus(this.#reserved, reserved);
    this.#spent = plus(this.#spent, actual);
    this.#wake();
    this.#rest();
    if (actual.nanoUsd === 0 && actual.tokens === 0) return undefined;
    this.#ceiling.learn(reserved, actual);
    return this.#record(nextTurn); // write after the caller has its answer
  }

  /** Spending whose write the broker has not confirmed. */
  get unrecorded(): Amount {
    return minus(this.#spent, this.#recorded);
  }

  /** Records everything and gives the rest of the grant back. Rejects if the broker stays away. */
  async close(): Promise<void> {
    if (this.#closed) return;
    clearTimeout(this.#idle);
    this.#untilMs = performance.now() + CLOSING_MS;
    await this.#flushing;
    await this.#flush();
    this.#closed = true;
    await this.#inTurn(async () => {
      if (!this.#listed && this.#former.size === 0) return;
      await this.#change((record) => fold(record, this.#holder, this.#spent));
      await this.#bucket.put(holderKey(this.#budget, this.#holder), undefined);
    });
  }

  /** False until the record is read, and while its limit has yet to follow the code. */
  get #hasStatedLimit(): boolean {
    const record = this.#main?.record;
    return record !== undefined && isSame(record.limit, follow(record, this.settings).limit);
  }

  #fits(need: Amount): boolean {
    return fitsIn(this.#missing(need), NOTHING);
  }

  /** Reserves `need` from this process's share of the budget, and waits until the broker has stored a spending ceiling that covers it. */
  async #secure(need: Amount): Promise<void> {
    // The loop repeats only if this process's share of the budget was revoked before its spending ceiling was stored.
    for (let covered = false; !covered;) {
      const { waited } = await this.#inTurn(() => this.#raise(need));
      covered = await waited;
    }
  }

  /** Enlarges this process's share and reserves `need`. The caller awaits `waited` outside the lock, so one write serves many calls. */
  async #raise(need: Amount): Promise<{ waited: boolean | Promise<boolean> }> {
    const { reclaimer } = this.settings;
    await reclaimer.announce();
    if (this.#main === undefined) await this.#read();
    // A share that was granted under another limit may be too large, so return its unused part.
    if (!this.#hasStatedLimit)
      await this.#change((record) =>
        keep(follow(record, this.settings), this.#holder, this.#committed()),
      );
    const enlarge = (record: BudgetRecord) =>
      grant(follow(record, this.settings), this.#holder, this.#missing(need));
    while (!this.#fits(need)) {
      if (await this.#change(enlarge)) continue;
      if (!(await reclaimer.reclaim(this.#budget, this.#main!.record))) throw this.#exceeded(need);
    }
    this.#take(need);
    if (this.#ceiling.covers(this.#committed())) return { waited: true };
    this.#record(() => Promise.resolve()).catch(() => undefined); // the call gets any error through the ceiling
    return { waited: this.#ceiling.wait(need) };
  }

  /** Releases the reservations of calls that will not be sent. */
  #free(need: Amount): void {
    if (!fitsIn(need, NOTHING)) void this.settle(need, NOTHING);
  }

  #take(need: Amount): void {
    this.#reserved = plus(this.#reserved, need);
    this.#wake();
  }

  get #inFlight(): boolean {
    return this.#reserved.nanoUsd !== 0 || this.#reserved.tokens !== 0;
  }

  /** Wakes the first waiting call, or all of them if no call in flight is left to wake them later. */
  #wake(): void {
    if (this.#inFlight) this.#waiting.wakeFirst();
    else this.#waiting.wakeAll();
  }

  /** The amount by which this process's share of the budget must grow to cover `need`. Zero in units that the budget does not limit. */
  #missing(need: Amount, reserved = this.#reserved): Amount {
    const short = minus(plus(need, plus(this.#spent, reserved)), this.#granted);
    return this.#inLimitedUnits(larger(short, NOTHING));
  }

  #inLimitedUnits({ nanoUsd, tokens }: Amount): Amount {
    return {
      nanoUsd: this.#limited.nanoUsd ? nanoUsd : 0,
      tokens: this.#limited.tokens ? tokens : 0,
    };
  }

  async #read(): Promise<void> {
    if (this.#former.size > 0) await this.#correct();
    const entry = await this.#bucket.get(this.#budget);
    const found = entry?.value as BudgetRecord | undefined;
    if (this.#listed && found !== undefined && !(this.#holder in found.granted)) {
      await this.#rejoin();
      return this.#read();
    }
    if (found) this.settings.onStoredLimit?.(follow(found, this.settings).limit);
    this.#adopt(found ?? newBudget(this.settings.limit), entry?.revision ?? 0);
  }

  /** Reads this process's share from the budget's record, which is accurate because only this process changes that share. */
  #adopt(record: BudgetRecord, revision: number): void {
    this.#main = { record, revision };
    this.#granted = record.granted[this.#holder] ?? NOTHING;
    this.#listed ||= this.#holder in record.granted;
    this.#limited = {
      nanoUsd: record.limit.nanoUsd !== Infinity,
      tokens: record.limit.tokens !== Infinity,
    };
  }

  /** Updates the budget's record. Returns false if `change` returns undefined even for a freshly read record. */
  async #change(change: (record: BudgetRecord) => BudgetRecord | undefined): Promise<boolean> {
    let fresh = false;
    for (;;) {
      // The loop repeats only if another process has changed the record.
      if (this.#main === undefined) {
        await this.#read();
        fresh = true;
      }
      const { record, revision } = this.#main!;
      const changed = change(record);
      if (changed === undefined) {
        if (fresh) return false;
        this.#main = undefined;
        continue;
      }
      const told = recordSpending(changed, this.#holder, this.#spent);
      const { record: noted, threshold } = crossed(told, this.settings.thresholds);
      this.#main = undefined;
      try {
        this.#adopt(noted, await this.#bucket.put(this.#budget, noted, { revision }));
      } catch (error) {
        if (!isMeshError(error, "CONFLICT")) throw error;
        continue;
      }
      if (threshold !== undefined) this.settings.alert({ threshold, used: used(noted) });
      return true;
    }
  }

  /** Schedules a write of the spending. A write in flight may lack the latest change, so another write follows it. */
  #record(first: () => Promise<unknown>): Promise<void> {
    this.#dirty = true;
    return (this.#flushing ?? first()).then(() => this.#flush());
  }

  #flush(): Promise<void> {
    return (this.#flushing ??= this.#write().finally(() => {
      this.#flushing = undefined;
    }));
  }

  /** Writes this holder's spending, retrying until the broker has it. One write runs at a time and carries all changes so far. */
  async #write(): Promise<void> {
    while (this.#dirty) {
      this.#dirty = false;
      const [revision, spent] = [this.#revision, this.#spent];
      const key = holderKey(this.#budget, this.#holder);
      const { ceiling, confirm } = this.#ceiling.propose(this.#committed());
      try {
        const written = await this.#bucket.put(
          key,
          { spent, ceiling, sealed: false },
          { revision },
        );
        if (key !== holderKey(this.#budget, this.#holder)) continue; // the holder has a new name by now
        this.#revision = written;
        this.#recorded = spent;
        confirm();
        if (!fitsIn(this.#committed(), this.#granted)) await this.#inTurn(() => this.#catchUp());
        else if (this.#shouldReport)
          this.#inTurn(() => this.#reportSpending()).catch(() => undefined); // else reported with the next change
      } catch (error) {
        this.#dirty = true;
        const late = performance.now() > this.#untilMs;
        if (late || !isMeshError(error, "CONFLICT")) this.#free(this.#ceiling.fail(error));
        if (late) throw error;
        if (!isMeshError(error, "CONFLICT")) await sleep(RETRY_MS);
        await this.#recover(key).catch(() => sleep(RETRY_MS));
      }
    }
  }

  get #shouldReport(): boolean {
    const { record } = this.#main ?? {};
    return (
      record !== undefined &&
      shouldReport(record, this.#holder, this.#spent, this.settings.thresholds)
    );
  }

  async #reportSpending(): Promise<void> {
    if (this.#shouldReport) await this.#change((record) => record);
  }

  /** Rereads this holder's record after a write with an unknown outcome, or after another process sealed the record. */
  async #recover(key: string): Promise<void> {
    const entry = await this.#bucket.get(key);
    const found = entry?.value as HolderRecord | undefined;
    if (found?.sealed) {
      await this.#inTurn(async () => {
        if (key !== holderKey(this.#budget, this.#holder)) return; // the holder already has a new name
        await this.#rejoin();
        await this.#read();
      });
    } else if (key === holderKey(this.#budget, this.#holder)) this.#revision = entry?.revision ?? 0;
  }

  /** Rejoins the budget under a new id after a revocation, carrying over the spending that the old id has not recorded yet. */
  async #rejoin(): Promise<void> {
    const entry = await this.#bucket.get(holderKey(this.#budget, this.#holder));
    const said = (entry?.value as HolderRecord | undefined)?.spent ?? NOTHING;
    this.#spent = minus(this.#spent, said);
    this.#dirty ||= this.#spent.nanoUsd > 0 || this.#spent.tokens > 0;
    this.#former.set(this.#holder, said);
    this.#free(this.#ceiling.reset());
    this.#recorded = NOTHING;
    this.#holder = newHolder(this.#client, this.settings.onlySpends);
    this.#granted = NOTHING;
    this.#revision = 0;
    this.#listed = false;
    this.#main = undefined;
  }

  /** In one write, replaces the spending that was assumed for this process while it seemed dead with its real spending and reservations. */
  async #correct(): Promise<void> {
    // Store the new spending ceiling first, or the calls in flight would not be charged if this process died now.
    const own = { spent: this.#spent, ceiling: this.#committed(), sealed: false };
    await putIf(this.#bucket, holderKey(this.#budget, this.#holder), own, 0);
    await changeBudget(this.#bucket, this.#budget, (found) => {
      let record = found ?? newBudget(this.settings.limit);
      for (const [holder, said] of this.#former) record = fold(record, holder, said);
      return keep(refundAssumed(record, [...this.#former.keys()]), this.#holder, this.#committed());
    });
    this.#former.clear();
  }

  /** Spending plus reservations, which this process's share must cover. Zero in units that the budget does not limit. */
  #committed(more = NOTHING): Amount {
    return this.#inLimitedUnits(plus(plus(this.#spent, this.#reserved), more));
  }

  /** Enlarges this process's share regardless of the limit, after a call cost more than its reservation or the share was revoked. */
  async #catchUp(): Promise<void> {
    await this.#change((record) => {
      const owed = larger(minus(this.#committed(), this.#granted), NOTHING);
      return force(record, this.#holder, owed);
    });
  }

  /** Restarts the idle timer, which reports the spending and returns the unused part of the grant. */
  #rest(): void {
    clearTimeout(this.#idle);
    this.#idle = setTimeout(() => {
      const returned = this.#inTurn(async () => {
        const told = this.#main?.record.spent?.[this.#holder] ?? NOTHING;
        const rest = !fitsIn(this.#granted, this.#committed());
        if (this.#closed || (!rest && fitsIn(this.#spent, told))) return;
        await this.#change((record) => keep(record, this.#holder, this.#committed()));
      });
      returned.catch(() => this.#closed || this.#rest());
    }, IDLE_MS).unref();
  }

  /** Builds the refusal. A call that would fit without the calls in flight may wait for them. */
  #exceeded(need: Amount): BudgetExceeded {
    const record = recordSpending(this.#main!.record, this.#holder, this.#spent);
    const free = minus(this.#granted, plus(this.#spent, this.#reserved));
    const refusal = refuse(this.#budget, record, free, need);
    const holders = heldBy(record, this.#holder, this.#missing(need, NOTHING));
    if (holders === undefined) this.#waiting.wakeFirst(); // the next waiting call may be hopeless too
    return new BudgetExceeded(refusal, async (signal, patient) => {
      if (holders === "others" && patient) await this.#waiting.poll(signal);
      else if (holders !== "own") return false;
      else if (this.#inFlight) await this.#waiting.wait(signal);
      return true;
    });
  }
}
