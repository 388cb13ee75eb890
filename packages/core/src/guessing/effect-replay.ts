import type { MeshError } from "../base/errors.ts";
import { getOrInsert } from "../base/objects.ts";
import { paced } from "../effects/abandoned-branches.ts";
import { hasStatedInput, scopeOf, type Active } from "./execution/active-effect.ts";
import { BranchCheck } from "./branch-check.ts";
import { currentBranch, mayBeOneBranch } from "./execution/branch.ts";
import {
  Calls,
  answerBefore,
  isOfPool,
  placeOf,
  predecessorOf,
  type Call,
} from "./execution/calls.ts";
import { repeatsFailure } from "./caught-failures.ts";
import { DeliveryOrder, type Turn } from "./execution/delivery-order.ts";
import { checkEffectOptions, type EffectOptions } from "../effects/effect-input.ts";
import type { SharedEffects } from "../effects/effects.ts";
import type { NewEffect } from "../effects/record.ts";
import { EffectNames } from "../effects/effect-names.ts";
import { FinalFailures } from "./final-failures.ts";
import { Progress, type Lead } from "./execution/leads.ts";
import { Matching, lacksInput } from "./matching.ts";
import { afterMicrotasks } from "../effects/microtasks.ts";
import { originOf } from "./origin.ts";
import { Pools } from "./pools/pools.ts";
import type { Replay } from "./prompt-matching.ts";
import { Records, type EffectOrigin, type EffectRecord, type Entry } from "./execution/records.ts";
import { RepeatedInputs } from "./repeated-inputs.ts";
import { warnOfRepeat, type HandlerLog } from "./repeated-names.ts";
import { Reservations } from "./reservations.ts";
import { ShiftedBranches } from "./shifted-branches.ts";
import { demandsInputs } from "./execution/strictness.ts";

/** A new effect of the string form. */
export interface GuessedEffect extends NewEffect {
  readonly call: Call;
}

/** Storage for the effects of a task or of a node's execution. */
export interface EffectStore extends HandlerLog {
  /** The number of the last attempt that ended with an error, or 0 if none has. */
  readonly lastFailed: number;
  /** Returns the records of earlier executions. It is called once. */
  earlier(): readonly EffectRecord[] | Promise<readonly EffectRecord[]>;
  /** Stores a record, and resolves when it is durable. */
  write(name: string, value: unknown): Promise<unknown>;
  /** Throws if the execution has been stopped and takes no more calls. */
  demandActive?(): void;
}

/** A handler with more names than this gives its items their own. */
const MAX_TRACED_NAMES = 32;

/**
 * Matches each effect of a handler or node to the result that an earlier execution recorded for the same call, and delivers the results in
 * the recorded order. `docs/internals/decisions.md` has the reasons, and defines rank, place, origin and lead.
 */
export class EffectReplay {
  /** Set when the execution cannot be replayed. The execution must fail with this error, even if the handler catches it. */
  broken: MeshError | undefined;
  /**
   * Set it when the handler has thrown. Parallel loops then get its error instead of another round. They may be the workers of a pool,
   * which would take the items of the worker that has stopped.
   */
  stopLoops: (() => Error) | undefined;
  /** Whether another execution follows. If none does, a stopped loop may still run the effects that clean up after it. */
  runsAgain: (() => boolean) | undefined;
  readonly calls: Calls;
  readonly #store: EffectStore;
  readonly #effects: SharedEffects | undefined;
  readonly #counted = new EffectNames();
  readonly #free = new EffectNames();
  readonly #given = new Set<string>();
  readonly #traced = new Set<string>();
  /** The latest call of each name, by parent effect. */
  readonly #latest = new Map<Call | undefined, Map<string, Active>>();
  /** Counts the calls with the same parent, name and input. */
  readonly #inputs = new EffectNames();
  /** The effects whose ids contain an input: their own, or that of an enclosing effect. */
  readonly #keyedByInput = new Set<Call | undefined>();
  /** The effects whose results the handler has not received yet, and their number per parent effect. */
  readonly #open = new Set<Active>();
  readonly #openWithin = new Map<Call | undefined, number>();
  readonly #reservations: Reservations;
  readonly #loading: Promise<void> | undefined;
  #records!: Records;
  #order!: DeliveryOrder;
  /** The error of the first call that was refused after the handler had thrown. */
  #refusal: Error | undefined;
  #refusals = 0;
  #rank = 0;
  #isReplay = false;
  #hasPool = false;
  #pools!: Pools;
  #matching!: Matching;
  #branchCheck!: BranchCheck;
  #shifted!: ShiftedBranches;
  #failures: FinalFailures | undefined;
  #retries: RepeatedInputs | undefined;

  constructor(store: EffectStore, effects?: SharedEffects) {
    this.#store = store;
    this.#effects = effects;
    this.calls = new Calls(new Progress(store.lastFailed), effects?.enclosing);
    this.#reservations = new Reservations(this.calls, this.#open, store);
    const earlier = (effects ?? store).earlier();
    if (!(earlier instanceof Promise)) this.#read(earlier);
    else this.#loading = earlier.then((records) => this.#read(records));
  }

  #read(earlier: Iterable<EffectRecord>): void {
    const { calls } = this;
    const records = (this.#records = new Records(earlier));
    const pools = (this.#pools = new Pools(calls, records));
    const order = (this.#order = new DeliveryOrder(calls, records, {
      ms: (call) => (this.broken ? undefined : pools.holdMs(call)),
      delaysBranch: () => pools.rivals.isWatching,
      keyGoesBefore: (rank) => this.#effects?.keyedQueue()?.goesBefore(rank) === true,
    }));
    const replay: Replay = {
      calls,
      records,
      pools,
      order,
      open: this.#open,
      demandActive: () => {
        if (this.broken) throw this.broken;
        this.#store.demandActive?.();
      },
      demandOrder: ({ call, use }) => {
        if (this.#refusal && !call.parent && use > 0) this.#refuse(call);
      },
      demandRunning: ({ call }) => {
        if (!call.parent && this.runsAgain?.()) this.#refuse(call);
      },
      demandUnfinished: () => {
        replay.demandActive();
        if (this.stopLoops) throw this.stopLoops();
      },
      stop: (error) => (this.broken ??= error),
    };
    this.#matching = new Matching(replay);
    this.#branchCheck = new BranchCheck(replay);
    this.#shifted = new ShiftedBranches(replay);
    this.#failures = new FinalFailures(replay, this.#store);
    this.#retries = new RepeatedInputs(replay, this.#failures);
    this.#isReplay = !records.isEmpty;
    this.#rank = this.#records.nextRank;
    if (this.#records.hasReservations) this.calls.unsteady = true;
  }

  /**
   * Returns the recorded result of this call. Without a record it calls `carryOut`, which runs the effect and stores its result.
   * Rejects with `INVALID_CONTRACT` if the call cannot be distinguished from a call in another branch.
   */
  async effect<T>(
    name: string,
    run: (key: string) => T | Promise<T>,
    carryOut: (effect: GuessedEffect) => Promise<unknown>,
    options?: EffectOptions,
  ): Promise<T> {
    const active = this.#begin(name, run, options ?? {});
    const { call } = active;
    const compared = this.#retries?.followsFailure(active) && Promise.withResolvers<void>();
    if (!compared) this.#countInput(active);
    let entry: Entry | undefined;
    try {
      const awaited = Promise.resolve().then(() => undefined); // a function that returns this call's promise takes two microtasks to await it
      const identified = (call.identified = this.#identify(
        active,
        compared ? compared.promise : awaited,
      ));
      await awaited;
      active.branch = currentBranch(); // only this function has the handler in its stack trace
      if (active.use === 0 && !active.input && this.#traced.has(name) && isOfPool(call))
        this.#hasPool = active.opensPool = true;
      if (compared) {
        await new Promise<void>(afterMicrotasks); // until every caller awaits this call
        this.#retries!.arrive(active);
        if (!active.tries) this.#countInput(active);
        compared.resolve();
      }
      entry = await identified;
      const isByPlace = !active.input || (!!entry && entry.origin?.input !== active.input);
      const isOutOfOrder = this.#order.hasGivenUp && active.use > 0 && isByPlace;
      if (this.stopLoops && !call.parent) {
        if (active.round && !this.runsAgain?.()) throw this.stopLoops();
        if (active.round || isOutOfOrder) this.#refuse(call);
      }
      const checking = this.#branchCheck.check(active, entry);
      const rethrow = this.#failures!.rethrow(active);
      const result = rethrow ? undefined : entry?.result;
      if (!entry && !rethrow) this.#retries!.demandNew(active);
      const held = !entry && !rethrow && this.#failures!.hold(active);
      if (held) await held;
      if (result) await this.#inTurn(active, entry!.origin ?? {}, checking);
      else if (checking) await checking;
      if (checking && this.#refusal && !call.parent) this.#refuse(call); // the check has not seen the calls that were refused meanwhile
      const value = result ? result.value() : await this.#execute(active, run, rethrow ?? carryOut);
      if (result && entry!.origin?.retried) this.#retries!.track(active, entry);
      call.open = false;
      return value as T;
    } catch (error) {
      // The count of records without an input includes each retry.
      if (call.failed && active.work && !this.#matching.hasOldRecords(active))
        this.#retries!.failed(active, entry, error, this.#latest.has(call));
      if (!this.stopLoops || this.runsAgain) throw error; // a node paces its own refusals
      return paced(error, ++this.#refusals);
    } finally {
      active.run = undefined;
      active.endedMs = performance.now();
      this.#open.delete(active);
      this.#openWithin.set(call.parent, this.#openWithin.get(call.parent)! - 1);
    }
  }

  get queue(): DeliveryOrder {
    return this.#order;
  }

  get nextRank(): number {
    return this.#rank;
  }

  /** Call it when the handler has returned, before reading {@link broken}. */
  returned(): void {
    this.#failures?.returned();
  }

  /** Call it when the handler has thrown, before reading {@link broken}. Its retry should wait for the promise, which never rejects. */
  threw(error: unknown): Promise<unknown> | undefined {
    return this.#failures?.threw(error);
  }

  #countInput(active: Active): void {
    const { call, name, input } = active;
    if (input === undefined) return;
    const scope = scopeOf(call, name);
    for (;;) {
      active.input = this.#inputs.next(scope + input).slice(scope.length);
      if (!this.#failures?.isOfOtherCall(active)) return;
    }
  }

  /** Resolves when the handler may get a recorded result. */
  async #inTurn(
    { call, cleared }: Active,
    origin: EffectOrigin,
    checking?: Promise<void>,
  ): Promise<void> {
    const turn = this.#order.enter(call, origin);
    if (cleared || checking) {
      this.#order.advance(); // the replay may have been waiting for this call
      await Promise.allSettled([cleared, checking]); // both set `broken` if they fail
    }
    await turn.ready();
    if (this.broken) throw this.broken;
    if (cleared) this.#store.demandActive?.(); // a stopped execution has refused the calls that the hold was waiting for
  }

  /** Counts a use of an effect name, and returns the id that earlier releases gave that use: `name`, `name#2` and so on. */
  count(name: string): string {
    return this.#counted.next(name);
  }

  /** The first of `name`, `name#2` … that is not in use. */
  newId(name: string): string {
    let id = this.#free.next(name);
    while (this.#records.get(id) || this.#given.has(id)) id = this.#free.next(name);
    this.#given.add(id);
    return id;
  }

  /** Keeps effects from using an id, because something else is stored under it. */
  exclude(id: string): void {
    this.#given.add(id);
  }

  /** Returns the ordering constraint to record for a new call. Only a call made after a timer or I/O while an effect ran has one. */
  leadOf({ cause, burst, parent }: Call): Lead | undefined {
    if (typeof cause === "string" || burst.length > 1) return undefined;
    return this.#openWithin.get(parent) ? cause : undefined;
  }

  /** Holds later effect results back until the replay reaches a recorded wait. Call the returned function when the handler reaches it. */
  expect(within: string | undefined, lead: Lead): () => void {
    let reached = false;
    this.#records.leads.add(within, { lead, isReached: () => reached });
    return () => {
      reached = true;
      this.#order.advance();
    };
  }

  #begin(name: string, run: (key: string) => unknown, options: EffectOptions): Active {
    const stated = checkEffectOptions(name, options);
    const digest = stated ?? options.prompt?.exact;
    const { last, lastFailure } = this.calls;
    const call = this.calls.add(!stated && !options.unique && this.#isTraced(name, options));
    const { parent } = call;
    const lead = this.leadOf(call);
    call.open = true;
    const open = this.#openWithin.get(parent) ?? 0;
    this.#openWithin.set(parent, open + 1);
    if (open > 0) this.calls.parallel = true;
    if (lead) this.calls.unsteady = true;
    const latest = getOrInsert(this.#latest, parent, () => new Map<string, Active>());
    const previous = latest.get(name);
    const use = (previous?.use ?? -1) + 1;
    if (use > 0 && !digest && !options.unique && demandsInputs()) this.broken ??= lacksInput(name);
    if (previous && !stated) warnOfRepeat(this.#store, previous, options);
    const alone = open === 0 ? previous?.call : undefined;
    const mayRetry =
      lastFailure !== undefined && !options.unique && repeatsFailure(name, call, alone);
    const active = {
      call,
      name,
      use,
      counted: this.count(name),
      lead,
      input: digest,
      afterInput: previous !== undefined && (previous.afterInput || hasStatedInput(previous)),
      work: stated && scopeOf(call, name) + stated,
      run,
      previous: this.calls.parallel ? call.before : last,
      caught: this.stopLoops ? undefined : lastFailure,
      timeless: stated ? undefined : options.prompt?.timeless,
      detached: call.detached && !options.unique,
      unmarked: call.loose && !options.unique,
      isUnique: options.unique === true,
      afterFailure: call.before?.failed && call.before.id,
      mayRetry,
      beganMs: performance.now(),
      nth: 0,
    };
    latest.set(name, active);
    this.#open.add(active);
    return active;
  }

  /** A first execution reads the stack only for a model call, for a name's first use, and once such a use has opened a pool. */
  #isTraced(name: string, { prompt }: EffectOptions): boolean {
    const { size } = this.#traced;
    const isFirstUse = size < MAX_TRACED_NAMES && size < this.#traced.add(name).size;
    return isFirstUse || this.#hasPool || this.#isReplay || !!prompt;
  }

  /** Assigns an effect's call its id. Resolves with the record that an earlier execution stored for the call, if any. */
  async #identify(active: Active, awaited: Promise<void>): Promise<Entry | undefined> {
    const { call } = active;
    await awaited;
    await this.#loading; // takes at least one more microtask, by which time the call's branch is known
    const predecessor = predecessorOf(call);
    if (predecessor !== undefined && predecessor.id === undefined) await predecessor.identified;
    if (this.broken) throw this.broken;
    if (call.refused && !call.parent) this.#refuse(call);
    call.answer = answerBefore(call);
    const shifting = this.#isReplay ? this.#shifted.check(active) : undefined;
    const entry = await this.#matching.find(active, this.#branchCheck.recordedPlace(active));
    if (shifting) active.cleared = Promise.all([active.cleared, shifting]);
    // A postponed round has not begun, so this execution decides its order.
    if (!entry?.origin?.postponed || !active.round)
      active.round = entry?.origin?.round ?? active.round;
    // Let calls with a deterministic order take their effect ids first, because no stored record reserves those ids for them.
    if (entry === undefined && call.stray && this.#records.nextRank > 0)
      await this.#order.untilIdle();
    if (hasStatedInput(active) || call.parent?.hasKey || this.#keyedByInput.has(call.parent))
      this.#keyedByInput.add(call);
    call.id = entry?.id ?? active.tries?.first.call.id ?? this.newId(this.#baseId(active));
    if (entry !== undefined && entry.result === undefined) {
      active.reserved = Promise.resolve();
      active.wasPostponed = entry.origin?.postponed;
      this.#order.advance();
    }
    return entry;
  }

  #refuse(call: Call): never {
    if (this.runsAgain?.()) this.calls.refuse(call);
    throw (this.#refusal ??= this.stopLoops!());
  }

  #baseId(active: Active): string {
    const { call, name, input } = active;
    const within = call.parent && this.#keyedByInput.has(call) ? `${call.parent.id}/` : "";
    return within + (hasStatedInput(active) ? `${name}@${input}` : name);
  }

  async #execute(
    active: Active,
    run: (key: string) => unknown,
    carryOut: (effect: GuessedEffect) => Promise<unknown>,
  ): Promise<unknown> {
    const { call } = active;
    const { calls } = this;
    let turn: Turn | undefined;
    if (active.cleared) await active.cleared;
    if (this.broken) throw this.broken;
    try {
      const value = await carryOut({
        id: call.id!,
        call,
        prepare: () => {
          const reserving = this.#reservations.prepare(active);
          const recording = this.#failures!.record(active);
          return recording ? Promise.all([reserving, recording]) : reserving;
        },
        // The effect keeps its idempotency key, which a crashed process may have used.
        postpone: () => void (active.began = active.postponed = true),
        suspend: (suspension) => void (call.suspension ??= suspension),
        run: (key) => calls.inside(call, () => run(key)),
        finished: () => {
          const origin = originOf(active, calls.parallel, this.#rank++);
          turn = this.#order.enter(call, origin);
          return origin;
        },
        owns: (origin?: EffectOrigin) => {
          if (hasStatedInput(active) || !(origin?.parallel || origin?.detached)) return true;
          if (origin.timeless && active.timeless && origin.timeless !== active.timeless)
            return false;
          if (!origin.parallel) return true;
          const { within, after, branch } = placeOf(call);
          const samePlace = within === origin.within && after === origin.after;
          return samePlace && mayBeOneBranch(branch, origin.branch);
        },
      });
      await (turn ??= this.#order.enter(call, { rank: this.#rank++ })).ready();
      return value;
    } catch (error) {
      turn?.drop();
      // Failures are not recorded, so their timing differs in a replay. Reserve the id, so that the effect keeps its idempotency key.
      const mayMove = calls.parallel || call.parent !== undefined || active.awaitedBy;
      if (active.began && (mayMove || this.#retries!.hasFailures)) {
        if (calls.parallel) calls.unsteady = true;
        await this.#reservations.reserve(active).catch(() => undefined);
      }
      const hasFailed = !call.suspension && !active.postponed;
      const withdrawing = hasFailed && active.began && this.#failures!.followerFailed(active);
      if (withdrawing) await withdrawing;
      if (this.#pools.holdMs(call) !== undefined) await this.#order.enter(call, {}).ready();
      await this.#order.untilIdle(); // so that calls made after catching the error count as timing-dependent in every execution
      if (hasFailed) {
        call.failed = active;
        calls.lastFailure = call.id;
        calls.failed.add(call.id!);
      }
      calls.progress.failing = true;
      afterMicrotasks(() => (calls.progress.failing = false));
      throw error;
    }
  }
}
