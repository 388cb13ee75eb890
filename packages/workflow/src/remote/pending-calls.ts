import { ChurnMap, canceledError, onAbort, type ThreadCall } from "@plexus/core";
import type { Plan } from "../model/plan.ts";
import type { RunResult } from "../runner/graph-options.ts";
import { assertSameInput, fingerprintOf } from "../runner/same-input.ts";
import type { Broadcasts } from "./broadcast.ts";
import { keyOf, type Begin } from "./delayed-runs.ts";
import type { GraphCommands } from "./graph-contract.ts";

/** How long the owner remembers a call that waits for or streams a run, unless the caller repeats the call. */
export const FORGET_MS = 30_000;

/** A call that is executing or queued. */
interface Pending {
  readonly result: Promise<RunResult<unknown>>;
  readonly abandon: AbortController;
  readonly ticket: string | undefined;
  /** Fires when this process loses the thread's partition. */
  readonly owned: AbortSignal;
  /** The input, if the call starts a run. */
  readonly input: unknown;
  /** The id of the call's run. Empty until the call has been accepted. */
  readonly run: string;
  forget: NodeJS.Timeout | undefined;
}

/** The calls that a graph's owner has begun, so that a repeated command joins its first call. */
export class PendingCalls {
  readonly #plan: Plan;
  readonly #broadcasts: Broadcasts;
  readonly #pending = new ChurnMap<string, Pending>();
  readonly #partitions = new WeakSet<AbortSignal>();

  constructor(plan: Plan, broadcasts: Broadcasts) {
    this.#plan = plan;
    this.#broadcasts = broadcasts;
  }

  get(thread: string, id: string): Pending | undefined {
    return this.#pending.get(keyOf(thread, id));
  }

  /** Starts a call, or returns the pending call if this one is a repeat. */
  begin(
    { thread, id, owned, ticket }: ThreadCall,
    { watcher, durability, repeat, inOutage }: GraphCommands["wait"],
    begin: Begin,
    input: unknown,
  ): Pending {
    const listener = watcher && this.#broadcasts.renew(watcher);
    const key = keyOf(thread, id);
    const known = this.#pending.get(key);
    if (known !== undefined) {
      const plan = this.#plan;
      assertSameInput(plan, { thread, run: id }, fingerprintOf(plan, known.input), input);
      clearTimeout(known.forget);
      return known;
    }
    const abandon = new AbortController();
    if (owned.aborted) abandon.abort(owned.reason);
    this.#abandonWith(owned);
    const about = { abandon, ticket, owned, input, run: "", forget: undefined };
    const runOptions = {
      thread,
      id,
      repeat,
      inOutage,
      detach: abandon.signal,
      begun: (begun: string): void => {
        about.run = begun;
      },
      ...(listener && { listener }),
      ...(durability && { durability }),
    };
    const result = begin(runOptions);
    const pending: Pending = Object.assign(about, { result });
    this.#pending.set(key, pending);
    const ended = (): void => {
      clearTimeout(pending.forget);
      this.#pending.delete(key);
    };
    result.then(ended, ended);
    if (watcher) this.#broadcasts.keep(watcher, result);
    return pending;
  }

  /** Uses one abort listener per partition. `AbortSignal.any` per call would keep every run alive until a full garbage collection. */
  #abandonWith(owned: AbortSignal): void {
    if (this.#partitions.has(owned)) return;
    this.#partitions.add(owned);
    onAbort(owned, () => {
      for (const one of this.#pending.values())
        if (one.owned === owned) one.abandon.abort(owned.reason);
    });
  }

  /** Takes refused calls out of the queue, where a later call with the same id would join them. */
  abandonRefused({ thread, delayed }: ThreadCall): void {
    for (const { names, ticket, refusal } of delayed?.of(thread) ?? []) {
      const pending = this.#pending.get(keyOf(thread, names[0] ?? ""));
      if (refusal && pending?.run === "" && pending.ticket === ticket)
        pending.abandon.abort(canceledError(refusal.text));
    }
  }

  /** Abandons a call that is still queued after `FORGET_MS`, unless the caller repeats it. */
  forget(pending: Pending): void {
    const reason = canceledError("The caller has not asked again.");
    pending.forget = setTimeout(() => {
      if (pending.run === "") pending.abandon.abort(reason);
    }, FORGET_MS);
  }
}
