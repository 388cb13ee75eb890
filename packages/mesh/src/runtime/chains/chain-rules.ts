import {
  MeshError,
  bothLimits,
  extendTrail,
  hasCountedCalls,
  isCascadeId,
  isMeshError,
  isTick,
  lineageOf,
  loopOf,
  namedTenant,
  ofOperation,
  packLineage,
  quote,
  readLineage,
  toMeshError,
  afterPause,
  FREE_HOPS,
  type Account,
  type Heritage,
  type Limits,
  type Lineage,
  type Cascade,
  type Payer,
  type Work,
  type Scope,
} from "@plexus/core";
import { nowMs, nowUs } from "../../base/clock.ts";
import { fromEnvironment } from "../../base/environment.ts";
import type { Chains, Dispatched, Sending } from "../message-chains.ts";
import { allowancesOf, limitsOf, loopAt } from "./budget.ts";
import type { Runtime } from "../runtime.ts";
import { MessageCounter, storedCountOf, type StoredCounts } from "./message-counter.ts";
import { LoopPauses } from "./loop-pauses.ts";

/** The default hop limit. A conversation of hundreds of turns stays far below it, and a runaway chain reaches it within a second. */
const DEFAULT_MAX_HOPS = 1_000;
/** A delay this long begins a new chain, and a sleep makes a tick. So much work earns back a hop. */
const MS_PER_HOP = 100;
/** The limit on nested calls. Each waiting call holds a slot, so a chain must end before an agent runs out of slots. */
const MAX_DEPTH = 100;
/** A chain starts recording its path this many hops before the limit, for the error message. */
const NOTED_HOPS = 30;
/** A chain is reported each time that this many more of its handlers have waited for a model or appended to a journal. */
const WARN_ROUNDS = 100;
const MAX_LOOPS = 100; // distinct loops that are labelled in metrics and logs
const LOG_AGAIN_MS = 10_000;

/** Passes lineage and budgets from each handled message to the messages that it causes, and stops runaway chains. */
export class MessageChains implements Chains {
  readonly tally: MessageCounter;
  readonly loops: LoopPauses;
  readonly #runtime: Runtime;
  readonly #maxHops: number;
  /** The user's own `maxHops`, which also ends slow loops. */
  readonly #stated: number | undefined;
  readonly #maxDepth: number;
  /** Chains with fewer hops than this take the fast path, which only increments the count. */
  readonly #longHops: number;
  readonly #longDepth: number;
  /** When each runaway message loop was last logged, by the loop's description. */
  readonly #loggedMs = { stopped: new Map<string, number>(), slow: new Map<string, number>() };

  constructor(runtime: Runtime, bound: number | undefined, stored: StoredCounts) {
    const maxHops = bound ?? DEFAULT_MAX_HOPS;
    this.#stated = bound;
    this.tally = new MessageCounter(runtime, stored);
    this.loops = new LoopPauses(runtime);
    this.#runtime = runtime;
    this.#maxHops = maxHops;
    this.#maxDepth = Math.min(maxHops, Math.max(MAX_DEPTH, maxHops / 10));
    this.#longHops = Math.min(FREE_HOPS, maxHops - NOTED_HOPS);
    this.#longDepth = this.#maxDepth - NOTED_HOPS;
  }

  inherit(
    work: Work,
    agent: string,
    capability?: string,
    depth = 0,
    special = NOTHING_SPECIAL,
  ): Heritage | undefined {
    const { budget, delayMs = 0, tenant: given, admitted, isDirect, isTask } = special;
    const scope = special.detached === true ? undefined : work.request;
    const tenant = given === undefined ? work.tenant : namedTenant(given);
    const isCall = capability !== undefined && !isTask;
    if (
      budget === undefined &&
      tenant === undefined &&
      !(isCall && scope?.execution?.task?.ledger)
    ) {
      if (scope === undefined) return undefined;
      const { lineage } = scope;
      const isShort = !isTask && typeof lineage === "number" && lineage < this.#longHops;
      if (isShort && depth <= this.#longDepth && !scope.waitedForModel) return lineage + 1;
    }
    const own = budget && limitsOf(budget);
    const target = capability === undefined ? agent : `${agent}.${capability}`;
    if (scope === undefined) return packLineage({ hops: 0, trail: [target], limits: own, tenant });
    const before = this.#passedOn(scope, delayMs);
    const rounds = this.#countRounds(before, target, scope.waitedForModel ? 1 : 0, 0);
    const hops = isTask && isTick(target, before.loop) ? before.hops - 1 : before.hops;
    const next = this.#follow({ ...before, hops, rounds }, target, depth, scope);
    const loop = isTask ? loopAt(target, scope, before) : before.loop;
    const cascade = this.#continued(before, work, delayMs);
    const payer = isCall ? payerOf(scope, before) : before.payer;
    if (!admitted && (next.limits?.until ?? Infinity) <= nowUs())
      throw this.#stop(next.trail, "its request's budget of time is used up");
    if (
      (own ?? tenant ?? cascade ?? loop ?? payer) === undefined &&
      next.trail.length === 0 &&
      rounds === 0
    )
      return next.hops;
    const inherited = next.limits && this.#withRepeat(next.limits, isDirect ? work : undefined);
    const limits = own ? bothLimits(inherited, own) : inherited;
    return packLineage({ ...next, limits, tenant, rounds, cascade, loop, payer });
  }

  appended(work: Work, journal: string): Uint8Array | undefined {
    const scope = work.request;
    if (scope === undefined) return undefined;
    const before = this.#passedOn(scope, 0);
    const cascade = this.#continued(before, work, 0);
    // A follower gets every stored event, so a stopped loop of followers has to end at its append.
    const { halts } = this.#runtime;
    const stop = halts.stopOf(cascade) ?? (work.isUndoing ? undefined : halts.stopLoop(before));
    if (stop) throw ofOperation(stop);
    const earned = scope.waitedForModel ? 0 : this.#earnedHops(scope);
    const rounds = this.#countRounds(before, journal, 1, earned);
    // A follower may read the event much later, when the request's time is up and the process that counted its calls has gone.
    const limits = before.limits && { hops: before.limits.hops, accounts: allowancesOf(scope) };
    const trail = limits || this.#isLong(rounds) ? extendTrail(before.trail, journal) : [];
    const payer = payerOf(scope, before);
    return packLineage({ hops: 0, trail, limits, rounds, cascade, loop: before.loop, payer });
  }

  charge(work: Work, heritage: Heritage | undefined, messages = 1): Promise<void> | undefined {
    if (typeof heritage !== "object" || !hasCountedCalls(heritage)) return undefined;
    return this.#charge(work, readLineage(heritage), messages);
  }

  dispatch(
    request: Dispatched,
    work: Work,
    agent: string,
    capability: string,
    budget?: Sending["budget"],
    detached = false,
  ): void {
    let lineage: Heritage | undefined;
    let allowed: Promise<void> | undefined;
    try {
      const special = budget || detached ? { ...DIRECT, budget, detached } : DIRECT;
      const depth = detached ? 0 : depthBelow(work.request);
      lineage = this.inherit(work, agent, capability, depth, special);
      allowed = this.charge(work, lineage);
    } catch (error) {
      request.refused(toMeshError(error));
      return;
    }
    if (allowed === undefined) request.depart(lineage);
    else {
      allowed.then(
        () => request.depart(lineage),
        (error: unknown) => request.refused(toMeshError(error)),
      );
    }
  }

  async #charge(work: Work, { trail, limits }: Lineage, messages: number): Promise<void> {
    for (const account of limits!.accounts.filter(isCounted)) {
      const { calls } = account;
      // Charge the call budgets in order, so that a message that one budget refuses is not counted by the next.
      const count = messages > calls ? messages : await this.tally.add(work, account, messages);
      if (count === undefined) {
        throw this.#stop(trail, "the process that kept its request's budget has ended");
      }
      if (count <= calls) continue;
      const why = messages > 1 ? `does not cover ${messages} emitted events` : "is used up";
      throw this.#stop(trail, `its request's budget of ${calls} calls ${why}`);
    }
  }

  /** The part of a handler's lineage that its next message continues. */
  #passedOn(scope: Scope, delayMs: number): Lineage {
    const own = lineageOf(scope);
    if (delayMs >= MS_PER_HOP) return { ...own, hops: 0, rounds: 0, loop: undefined };
    if (own.loop === undefined) return own;
    const slept = scope.sleptMs >= MS_PER_HOP;
    const passed = { ...own, loop: { ...own.loop, counts: false, slept } };
    // A counted loop pauses by itself, so the default limit must not end it.
    const isPausable = own.loop.counts && this.#stated === undefined;
    return isPausable ? { ...passed, hops: 0, rounds: 0 } : passed;
  }

  /** Plexus cannot tell a user's own timer from a model call, so work earns nothing against `maxHops`. */
  #earnedHops(scope: Scope): number {
    return this.#stated === undefined ? Math.floor(scope.workedMs / MS_PER_HOP) : 0;
  }

  /** The cascade of a handler's next message. A group continues its first that is not stopped. */
  #continued({ cascade }: Lineage, work: Work, delayMs: number): Cascade | undefined {
    if (cascade === undefined || work.isUndoing) return undefined;
    const { stops } = this.#runtime.halts;
    const members = stops.has(cascade.id) ? cascade.members?.split(" ") : undefined;
    const id = members?.find((one) => !stops.has(one) && isCascadeId(one)) ?? cascade.id;
    const unlisted = cascade.unlisted ?? work.handler?.execution?.task?.ledger === undefined;
    const { way, others, keyed, latest } = cascade;
    const next = { id, way, others, keyed, latest, ...(unlisted && { unlisted }) };
    return delayMs >= MS_PER_HOP ? afterPause(next) : next;
  }

  /** Computes the next message's hop count, path and limits. The path is empty unless the message chain is long or has a budget. */
  #follow(before: Lineage, target: string, depth: number, scope: Scope): Lineage {
    const hops = Math.max(1, before.hops + 1 - this.#earnedHops(scope));
    const long = hops > this.#maxHops - NOTED_HOPS || depth > this.#longDepth;
    if (!long && !this.#isLong(before.rounds) && before.limits === undefined)
      return { hops, trail: [] };
    const trail = extendTrail(before.trail, target);
    if (hops > this.#maxHops) throw this.#tooLong(trail);
    if (depth > this.#maxDepth) {
      throw this.#stop(trail, `${this.#maxDepth} handlers wait for each other's answers`);
    }
    return { hops, trail, limits: before.limits && this.#pass(before.limits, trail, scope) };
  }

  /** Counts the slow steps of a chain, whose hops never add up. Warns about a long chain, and throws if a loop exceeds the user's bound. */
  #countRounds(before: Lineage, target: string, added: 0 | 1, earned: number): number {
    const { rounds: earlier = 0 } = before;
    const rounds = Math.max(0, earlier + added - earned);
    if (rounds <= earlier || !this.#isLong(rounds)) return rounds;
    const trail = extendTrail(before.trail, target);
    // Spare a handler that only reacts to the loop's last message. A loop that is too wide for the trail is stopped a little later.
    const spared = before.trail.includes(trail.at(-1)!) ? 0 : NOTED_HOPS;
    if (rounds > (this.#stated ?? Infinity) + spared) throw this.#tooLong(trail);
    if (rounds % WARN_ROUNDS === 0 && this.#maxHops < Infinity) this.#reportSlow(trail, rounds);
    return rounds;
  }

  /** True if a chain with this many slow steps records its path, because a warning or a refusal is near. */
  #isLong(rounds = 0): boolean {
    return rounds > Math.min(this.#stated ?? Infinity, WARN_ROUNDS) - NOTED_HOPS;
  }

  #tooLong(trail: readonly string[]): MeshError {
    const why = `${this.#maxHops} messages in a row were each sent by the handler of the one before`;
    return this.#stop(trail, why);
  }

  /** The limits that a handler's outgoing message inherits. Throws if the hop budget is used up. */
  #pass({ hops, until, accounts }: Limits, trail: readonly string[], scope: Scope): Limits {
    if (hops === 0) throw this.#stop(trail, "its request's budget of hops is used up");
    return {
      hops: hops === undefined ? undefined : hops - 1,
      until,
      accounts: accounts.map((one) => {
        if (one.counter ?? one.stored) return one;
        const stored = storedCountOf(one, scope);
        return stored ? { ...one, stored } : { ...one, counter: this.tally.subject };
      }),
    };
  }

  /**
   * Counts the calls of each repeated execution, and those below them, separately, so that retries
   * and deploys cannot exhaust a budget. Other messages outlive it, and use the request's count.
   */
  #withRepeat(limits: Limits, caller: Work | undefined): Limits {
    const id = caller?.repeat;
    const own = id ? ([this.tally.subject, id] as const) : undefined;
    const accounts = Array.from(limits.accounts, (one) => ({
      ...one,
      repeat: caller && (own ?? one.repeat),
      retry: one.retry === "exempt" ? (caller ? one.retry : ("unpaid" as const)) : undefined,
    }));
    return { ...limits, accounts };
  }

  #stop(trail: readonly string[], why: string): MeshError {
    const loop = loopOf(trail);
    const around = loop && circle(loop);
    const chain = trail.map((name) => name || "…");
    const way = around === undefined ? `The way: ${chain.join(" → ")}` : `A loop: ${around}`;
    const error = new MeshError(
      "BUDGET_EXCEEDED",
      `${chain.at(-1)!} was not sent to: ${why}. ${way}.`,
      { details: { chain, ...(loop === undefined ? {} : { loop }) } },
    );
    this.#reportStop(around, error);
    return error;
  }

  #reportStop(around: string | undefined, error: MeshError): void {
    const { metrics, log } = this.#runtime;
    const { loop, logs } = this.#label("stopped", around);
    metrics.cascades.with({ loop }).value++;
    if (!logs) return;
    const about = { err: error, loop };
    if (around === undefined) log.warn(about, "a chain of messages was stopped");
    else log.error(about, "a loop of messages was stopped");
  }

  #reportSlow(trail: readonly string[], rounds: number): void {
    const { metrics, log } = this.#runtime;
    const names = loopOf(trail);
    const { loop, logs } = this.#label("slow", names && circle(names));
    metrics.work.slowLoop(loop);
    const text = `a loop of messages has asked a model or appended to a journal ${rounds} times, and goes on; maxHops ends it`;
    if (logs) log.warn({ loop, rounds, chain: trail }, text);
  }

  /** Returns a loop's label. A loop is logged at most every `LOG_AGAIN_MS`, because thousands of chains may share it. */
  #label(report: "stopped" | "slow", around: string | undefined) {
    const logged = this.#loggedMs[report];
    const known = around === undefined || logged.has(around) || logged.size < MAX_LOOPS;
    const loop = known ? (around ?? "none") : "other";
    const logs = nowMs() - (logged.get(loop) ?? -Infinity) >= LOG_AGAIN_MS;
    if (logs) logged.set(loop, nowMs());
    return { loop, logs };
  }
}

/** A task that has neither a cascade nor a payer becomes the payer of work that has no ledger. */
function payerOf({ execution, agent, id }: Scope, { cascade, payer }: Lineage): Payer | undefined {
  if (payer ?? cascade) return payer;
  return execution?.task?.ledger && agent ? [agent, id] : undefined;
}

/** True if a budget limits calls and names the process that counts them. The root request's own budget names none yet. */
function isCounted(account: Account): account is Account & { calls: number } {
  return (
    account.calls !== undefined &&
    (account.counter ?? account.stored) !== undefined &&
    !account.retry
  );
}

const NOTHING_SPECIAL: Sending = {};
const DIRECT: Sending = { isDirect: true };

/** True if a message was refused because of its chain's limits. A retry would be refused again. */
export function isStopped(error: unknown): boolean {
  if (!isMeshError(error, "BUDGET_EXCEEDED")) return false;
  const { details } = error;
  return typeof details === "object" && details !== null && "chain" in details;
}

/** A rejected promise. For a stopped chain, which is already logged and counted, the rejection is marked as handled. */
export function refusal(reason: unknown): Promise<never> {
  const refused = Promise.reject(ofOperation(toMeshError(reason)));
  if (isStopped(reason)) refused.catch(() => undefined);
  return refused;
}

/** Marks a promise's rejection as handled, and returns the same promise. */
export function unheard<T>(promise: Promise<T>): Promise<T> {
  promise.catch(() => undefined);
  return promise;
}

/** Formats a loop as "a → b → a", starting at its lowest name, so that every process prints the same text. */
function circle(names: readonly string[]): string {
  const first = names.indexOf(names.toSorted()[0]!);
  return [...names.slice(first), ...names.slice(0, first), names[first]].join(" → ");
}

/** The hop limit from the option, else from PLEXUS_MAX_HOPS, if either is set. Throws `INVALID_INPUT`. */
export function hopsFrom(given: number | undefined): number | undefined {
  const wanted = given ?? fromEnvironment("PLEXUS_MAX_HOPS");
  if (wanted === undefined) return undefined;
  const hops = Number(wanted);
  if (hops === Infinity || (Number.isSafeInteger(hops) && hops > 0)) return hops;
  throw new MeshError(
    "INVALID_INPUT",
    `maxHops, or PLEXUS_MAX_HOPS, is a whole number above 0 or Infinity, not ${quote(wanted)}.`,
  );
}

/** The depth of a request made from this scope: how many handlers will wait for its answer. */
export function depthBelow(scope: Scope | undefined): number {
  return scope === undefined || scope.ended ? 0 : scope.depth + 1;
}
