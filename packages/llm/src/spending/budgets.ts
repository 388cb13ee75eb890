import { raceSignal, modelBudgetsOf } from "@plexus/core";
import { invalid } from "../base/invalid.ts";
import { NOTHING, smaller, type Amount } from "../base/amount.ts";
import type { Reservation } from "./reservation.ts";
import type { Bucket, Fleet } from "../base/fleet.ts";
import type { Log } from "../base/log.ts";
import { InFlightCounter, longestWithin, type AnswerLength } from "./answer-length.ts";
import { budgetBucket } from "./budget-admin.ts";
import { BudgetExceeded } from "./budget-exceeded.ts";
import { BudgetHolder } from "./budget-holder.ts";
import {
  calendarOf,
  chargedBy,
  limitOf,
  type BudgetOptions,
  type CallScope,
  type Charged,
  type PeriodLimit,
} from "./budget-limits.ts";
import { Periods } from "./periods.ts";
import { Reclaimer } from "./reclaimer.ts";
import { StaleLimits } from "./stale-limits.ts";

/** Tells that a budget has crossed one of its thresholds. */
export interface BudgetAlert {
  readonly budget: string;
  readonly threshold: number;
  readonly used: number;
}

const MAX_HOLDERS = 1_024; // the most budgets for which one process keeps a holder
/** A process looks for shares held by dead processes in this many recently used budgets, and in any budget that refuses a call. */
const WATCHED = 16;

/** The budgets that one process's calls are charged to. */
export class Budgets {
  readonly #bucket: Bucket;
  readonly #client: string;
  readonly #fleet: Fleet;
  readonly #options: BudgetOptions;
  readonly #alert: (alert: BudgetAlert) => void;
  /** This process's share of each budget, by budget name, least recently used first. */
  readonly #holders = new Map<string, BudgetHolder>();
  readonly #periods = new WeakMap<BudgetHolder, Periods>();
  readonly #leaving = new Set<Promise<void>>();
  readonly #staleLimits: StaleLimits;
  readonly #inFlight = new InFlightCounter();
  readonly #log: Log | undefined;
  #reclaimer: Reclaimer | undefined;

  constructor(
    fleet: Fleet,
    options: BudgetOptions,
    alert: (alert: BudgetAlert) => void,
    member = fleet.client,
    log = fleet.log,
  ) {
    this.#bucket = budgetBucket(fleet);
    this.#client = member;
    this.#fleet = fleet;
    this.#options = options;
    this.#alert = alert;
    this.#log = log;
    this.#staleLimits = new StaleLimits(log);
    if (options.mesh !== undefined) this.#reclaiming();
  }

  /** Whether a dollar limit applies to calls in this scope, in which case their price must be known. */
  async countsMoney(scope: CallScope, signal: AbortSignal): Promise<boolean> {
    const budgets = this.#names(scope);
    if (scope.needsPrice || budgets.some(({ limit }) => limit.usd !== undefined)) return true;
    // An operator may have given a budget in tokens a limit in dollars.
    return (await this.#rooms(budgets, signal)).some(({ nanoUsd }) => nanoUsd < Infinity);
  }

  /** The limits that the code gives to the budgets of a scope. */
  limits(scope: CallScope): Amount[] {
    return this.#names(scope).map(({ limit }) => limitOf(limit));
  }

  /**
   * Reserves a call's maximum cost in all the budgets that it is charged to. Rejects with a {@link BudgetExceeded}, in which case nothing
   * stays reserved. The signal aborts the wait for the broker.
   */
  async reserve(scope: CallScope, need: Amount, signal?: AbortSignal): Promise<Reservation> {
    const reserved: BudgetHolder[] = [];
    try {
      for (const { name, limit, allowance } of this.#names(scope)) {
        const entering = this.#periods.get(this.#holder(name, limit))?.enter();
        if (entering !== undefined) await raceSignal(entering, signal);
        const holder = this.#holder(name, limit);
        const asked = holder.reserve(need);
        try {
          // Reserve in sequence, so that a refusal by one budget spares the requests to the rest.
          if (asked !== undefined) await raceSignal(asked, signal);
        } catch (error) {
          // After an abort the reservation may still succeed, and must then be released.
          asked?.then(() => holder.settle(need, NOTHING)).catch(() => undefined);
          const told = allowance !== undefined && error instanceof BudgetExceeded;
          throw told ? error.onTheWay(allowance) : error;
        }
        reserved.push(holder);
      }
    } catch (error) {
      for (const holder of reserved) void holder.settle(need, NOTHING);
      throw error;
    }
    return {
      settle: (actual) => {
        const settled = reserved.flatMap((holder) => this.#settle(holder, need, actual) ?? []);
        if (settled.length === 0) return undefined;
        return Promise.allSettled(settled).then(() => undefined);
      },
    };
  }

  /**
   * Like {@link reserve}, for an answer of at least `least` tokens, or more if the budgets have plenty of room. `tokens` is the output
   * limit that the reservation covers, or undefined if the call has no budget.
   */
  async reserveUpTo(
    scope: CallScope,
    wish: AnswerLength,
    signal?: AbortSignal,
  ): Promise<Reservation & { readonly tokens: number | undefined }> {
    const budgets = this.#names(scope);
    if (budgets.length === 0) return { tokens: undefined, settle: () => undefined };
    const leave = this.#inFlight.join(budgets.map(({ name }) => name));
    const take = async (tokens: number) => {
      const reservation = await this.reserve(scope, wish.needFor(tokens), signal);
      const settle = (actual: Amount) => (leave(), reservation.settle(actual));
      return { tokens, settle };
    };
    try {
      if (wish.least === wish.most) return await take(wish.least);
      const rooms = await this.#rooms(budgets, signal);
      const shares = rooms.map((room, i) => this.#inFlight.shareOf(budgets[i]!.name, room));
      const tokens = longestWithin(shares.reduce(smaller), wish);
      return await take(tokens).catch((error: unknown) => {
        // Other processes have reserved the budget's remainder meanwhile, so fall back to the smallest output limit.
        if (tokens > wish.least && error instanceof BudgetExceeded) return take(wish.least);
        throw error;
      });
    } catch (error) {
      leave();
      throw error;
    }
  }

  /** Records all spending and returns the unused grants. */
  async close(): Promise<void> {
    await Promise.all(this.#leaving);
    await Promise.all(
      [...this.#holders].map(([name, holder]) => closeOrWarn(name, holder, this.#log)),
    );
    await Promise.all(this.#leaving);
    this.#reclaimer?.close();
  }

  #rooms(budgets: readonly Charged[], signal: AbortSignal | undefined): Promise<Amount[]> {
    const asked = budgets.map(async ({ name, limit }) => {
      const holder = this.#holder(name, limit);
      await this.#periods.get(holder)?.enter();
      return holder.room();
    });
    return raceSignal(Promise.all(asked), signal);
  }

  /** A call counts in the period in which it ends. If the broker is away then, it may count in the one before. */
  #settle(holder: BudgetHolder, need: Amount, actual: Amount): Promise<void> | undefined {
    const entering = this.#periods.get(holder)?.enter();
    if (entering === undefined) return holder.settle(need, actual);
    const entered = entering.catch(() => undefined).finally(() => this.#leaving.delete(entered));
    this.#leaving.add(entered);
    return entered.then(() => holder.settle(need, actual));
  }

  /** Creates the reclaimer with the first budget, because many processes have no budget. */
  #reclaiming(): Reclaimer {
    return (this.#reclaimer ??= new Reclaimer(
      this.#fleet,
      this.#bucket,
      this.#client,
      this.#log,
      () => {
        const latest = [...this.#holders.keys()].slice(-WATCHED);
        const ofMesh = chargedBy(this.#options, {}, []).map(({ name }) => name);
        return [...new Set([...ofMesh, ...latest])];
      },
    ));
  }

  #names(scope: CallScope): Charged[] {
    if (this.#fleet.isLocal && modelBudgetsOf(scope.work).length > 0) {
      throw invalid(
        "This request has a budget for models, which only models that share the mesh can keep. Open them with `fleet: mesh`.",
      );
    }
    return chargedBy(this.#options, scope, this.#fleet.allowances?.() ?? []);
  }

  #holder(name: string, limit: PeriodLimit): BudgetHolder {
    let holder = this.#holders.get(name);
    this.#holders.delete(name);
    if (holder === undefined) {
      this.#makeRoom();
      const { alertAt = [0.5, 0.8, 1] } = this.#options;
      holder = new BudgetHolder(this.#bucket, name, this.#client, {
        reclaimer: this.#reclaiming(),
        limit: limitOf(limit),
        onlySpends: this.#fleet.onlySpends,
        thresholds: alertAt,
        onStoredLimit: (stored) => {
          if (!limit.per) this.#staleLimits.check(name, holder!.settings.limit, stored);
        },
        alert: (alert) => this.#alert({ budget: name, ...alert }),
      });
      const [calendar, made] = [calendarOf(limit), holder];
      if (calendar !== undefined) {
        const declared = { calendar, limit: limitOf(limit) };
        const reread = () => made.room(true);
        this.#periods.set(
          made,
          new Periods(this.#bucket, name, declared, this.#reclaiming(), reread),
        );
      }
    }
    holder.settings.limit = limitOf(limit);
    this.#periods.get(holder)?.declareNext(holder.settings.limit);
    this.#holders.set(name, holder);
    return holder;
  }

  /** Returns this process's shares of the least recently used idle budgets. Shares pile up because every run has its own budget. */
  #makeRoom(): void {
    for (const [name, holder] of this.#holders) {
      if (this.#holders.size < MAX_HOLDERS) return;
      if (holder.busy) continue;
      this.#holders.delete(name);
      const leaving = closeOrWarn(name, holder, this.#log).finally(() =>
        this.#leaving.delete(leaving),
      );
      this.#leaving.add(leaving);
    }
  }
}

async function closeOrWarn(
  budget: string,
  holder: BudgetHolder,
  log: Log | undefined,
): Promise<void> {
  await holder.close().catch((err: unknown) => {
    const { tokens, nanoUsd: nano } = holder.unrecorded;
    const usd = nano / 1e9;
    log?.warn(
      { err, budget, tokens, usd },
      `budget ${budget} may lack charges of ${tokens} tokens and $${usd}. Other processes will count the most that its calls may have cost; if you release that, lower the limit by these charges`,
    );
  });
}
