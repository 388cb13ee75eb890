import {
  handlerOnWait,
  patienceOf,
  raceSignal,
  sleep,
  waitAfter,
  type Handled,
  type MeshError,
  type NextAttempt,
  type PastFailure,
  type Patience,
  type Permit,
  type ResolvedRetry,
  type Scope,
  type StoredWork,
  type Wait,
  type WorkOutcome,
} from "@plexus/core";
import { HandlerContext } from "../handler-context.ts";
import type { CountReturn } from "../message-chains.ts";
import type { Runtime } from "../runtime.ts";
import type { EffectAttempt, RecordedWork, WorkRecords } from "../work-records.ts";
import { Executor } from "./executor.ts";
import type { Begin, ItemFacts, WorkItem } from "./work-item.ts";

/** A process's share in work of one kind and owner, which it does one piece after the other. */
export interface HeldHost extends Pick<RecordedWork, "kind" | "owner" | "source" | "isStored"> {
  readonly runtime: Runtime;
  readonly handler: (input: never, context: HandlerContext) => unknown;
  readonly retry: ResolvedRetry;
  readonly timeoutMs?: number | undefined;
  /** Counts the returns of loops, for a host that stores no records. */
  readonly countReturn?: CountReturn | undefined;
  /** Fires when the host begins to drain. No attempt starts afterwards. */
  readonly stopping: AbortSignal;
}

/** The stored number of processes that have died over a piece of work. */
export interface DeathCount extends Pick<StoredWork, "countDeath"> {
  deaths: number;
  /** Stores, before each attempt, that the death of this process would count, unless that is stored. */
  begin(): Promise<unknown> | undefined;
}

/** One piece of work, as its host has read it from its store. */
export interface HeldPiece
  extends
    Pick<RecordedWork, "key" | "name" | "sequence" | "isInherited">,
    Pick<ItemFacts, "title" | "fields">,
    Pick<EffectAttempt, "personalKey"> {
  readonly message: Handled;
  readonly input: unknown;
  /** Undefined if deaths do not count against the work. */
  readonly count: DeathCount | undefined;
}

/** The next step after an attempt. */
export type Next =
  | "ended"
  | { readonly pauseMs: number; readonly endWait?: (() => void) | undefined };

export type HeldExecutor = Executor<HeldItem, Next>;

/** @param isStoppable false if the handler must get the work even after a stop of its cascade */
export function heldExecutor(host: HeldHost, isStoppable: boolean): HeldExecutor {
  const countDeath = ({ piece }: HeldItem) => {
    const storing = piece.count?.begin();
    return storing && raceSignal(storing, host.stopping).then(() => undefined);
  };
  return new Executor<HeldItem, Next>(host.runtime, {
    name: host.kind,
    owner: host.owner,
    halts: host.isStored ? "process" : "none",
    isStoppable,
    awaitsCanceled: true,
    isLocal: !host.isStored,
    gates: {
      claim: [({ piece, records }) => (piece.isInherited ? records.recall() : undefined)],
      read: [countDeath],
    },
  });
}

/** Work that stays in its process through all its attempts and pauses. A kind says how it is given up. */
export abstract class HeldItem implements WorkItem<Next> {
  readonly holdsKey = true;
  readonly host: HeldHost;
  readonly piece: HeldPiece;
  readonly records: WorkRecords;
  message: Handled;
  permit: Permit | undefined;
  /** False if an operator's retry has started the next attempt. */
  protected isAutomatic = true;
  /** Replaces the wait after the last failure, while work that was given up stays open. */
  protected givenUp: Wait | undefined;
  /** The scope of the running attempt's handler. */
  #scope: Scope | undefined;
  #woken: AbortController | undefined;

  constructor(host: HeldHost, piece: HeldPiece) {
    const { kind, owner, source, isStored, stopping } = host;
    const { key, name, sequence, isInherited } = piece;
    const hasEnded = () => stopping.aborted && this.#scope?.signal.aborted !== false;
    const work = { kind, owner, source, isStored, key, name, sequence, isInherited };
    this.host = host;
    this.piece = piece;
    this.message = piece.message;
    this.records = host.runtime.workRecords({ ...work, partition: 0, hasEnded });
  }

  abstract giveUp(error: MeshError): Promise<Next>;

  /** Makes attempts until the work has ended. Resolves with false if the host has stopped before. */
  async untilEnded(executor: HeldExecutor): Promise<boolean> {
    while (!this.released) {
      const next = await this.execute(executor).finally(() => (this.#scope = undefined));
      if (next === "ended") return true;
      if (next) await this.#pause(next.pauseMs).finally(next.endWait);
    }
    return false;
  }

  /** Why the work has not ended yet. Undefined during its first attempt. */
  get wait(): Wait | undefined {
    const { isStored, runtime } = this.host;
    if (isStored && runtime.halts.ofProcess && !this.#scope) return { reason: "halted" };
    const last = this.history.at(-1);
    return this.givenUp ?? (last && waitAfter(last));
  }

  get name(): string {
    return this.host.owner;
  }

  get attempt(): number {
    return this.records.attempt;
  }

  get history(): readonly PastFailure[] {
    return this.records.history;
  }

  get wasInterrupted(): boolean {
    return this.piece.isInherited;
  }

  /** A handler that ends during a drain still completes its work. */
  get released(): boolean {
    return this.host.stopping.aborted && this.#scope === undefined;
  }

  get loop(): WorkItem["loop"] {
    const { owner: name, countReturn = this.records.countReturn } = this.host;
    return { name, countReturn };
  }

  facts(): ItemFacts {
    return { title: this.piece.title, fields: this.piece.fields, patience: this.#patience };
  }

  deathCount(): ReturnType<WorkItem["deathCount"]> {
    const { count } = this.piece;
    return count && { deaths: count.deaths, countDeath: (counts) => count.countDeath(counts) };
  }

  run(begin: Begin): WorkOutcome | Promise<WorkOutcome> {
    const { runtime, handler, owner: name, timeoutMs } = this.host;
    const timing = { name, deadlineMs: Infinity, timeoutMs, onlyFollows: false };
    const execution = begin({
      message: this.message,
      agent: undefined,
      onWait: handlerOnWait(this.#patience, true),
      timing: timeoutMs === undefined ? undefined : timing,
      mayBeLast: false,
      sends: { waiver: "retry", isAutomatic: this.isAutomatic },
      records: (scope) => this.records.begin(scope, this.piece.personalKey),
    });
    this.isAutomatic = true;
    this.#scope = execution.scope;
    const context = new HandlerContext(execution.scope, runtime.log);
    return execution.run(handler, this.piece.input as never, context);
  }

  complete(): Next {
    this.records.unpin();
    this.givenUp = undefined;
    return "ended";
  }

  async postpone({ code }: MeshError, next: NextAttempt, endWait?: () => void): Promise<Next> {
    this.givenUp = undefined;
    this.spare();
    await this.records.postpone(code, next);
    return { pauseMs: next.delayMs, endWait };
  }

  leave(): void {
    // The work is still in its store, so this host or the next one makes another attempt.
  }

  protected execute(executor: HeldExecutor): Promise<Next | undefined> {
    return executor.execute(this);
  }

  /** Keeps a further death from counting, because the work only waits until its next attempt. */
  protected spare(): void {
    const { count } = this.piece;
    if (count?.deaths) void count.countDeath(false);
  }

  /** Ends the pause that is under way, or else the next one. */
  protected wake(): void {
    (this.#woken ??= new AbortController()).abort();
  }

  get #patience(): Patience {
    return patienceOf("nobody", this.host.retry);
  }

  /** An operator's order may end a halt, or continue a paused loop. */
  async #pause(ms: number): Promise<void> {
    const { runtime, stopping } = this.host;
    const { signal } = (this.#woken ??= new AbortController());
    const isHalted = this.history.at(-1)?.code === "HALTED";
    const unwatch = isHalted ? runtime.halts.watch(() => this.wake()) : undefined;
    await sleep(ms, AbortSignal.any([stopping, signal])).catch(() => undefined);
    unwatch?.();
    this.#woken = undefined;
  }
}
