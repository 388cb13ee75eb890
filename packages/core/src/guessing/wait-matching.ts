import { getOrInsert } from "../base/objects.ts";
import type { Effects } from "../effects/effects.ts";
import type { EffectReplay } from "./effect-replay.ts";
import { mayBeOneBranch } from "./execution/branch.ts";
import { ANSWERED, placeOf, runningBranch, type Call, type Place } from "./execution/calls.ts";
import type { Lead } from "./execution/leads.ts";

/** Matches the `what` of a question that states its input. */
const WITH_INPUT = /^question .* @[\w-]+$/;

/** The position of a wait in the node's execution, and the result that led to it. */
interface WaitPosition extends Omit<Place, "woken"> {
  /** The id of the effect whose result led to the wait, or "" at the node's start. After a timer or I/O: the next result's index. */
  readonly cause: string | number;
}

/** Stored with a node's wait, so that a replay gives its answer to the same call. */
export interface WaitOrigin extends WaitPosition {
  /** An id that is unique among the waits of the task. */
  readonly id: string;
  /** The kind of the wait, with the name of its event, or the name and digest of its question. */
  readonly what: string;
  readonly lead?: Lead;
  /** For the first wait after an effect has failed: that effect's id, and the values by which the wait is recognized. */
  readonly caught?: { readonly effect: string; readonly marks: readonly (number | string)[] };
  /** How many effects and waits other branches of the node called synchronously after this wait. */
  readonly others?: number;
  /** Set if branches of the node had run concurrently. */
  readonly parallel?: true;
}

/** One call of a wait without a key. */
export interface PlacedWait {
  readonly call: Call;
  readonly what: string;
  readonly branch: string | undefined;
  readonly lead: Lead | undefined;
  readonly caught?: WaitOrigin["caught"];
  /** The id of the effect with a key that the wait directly follows. It stands in for the previous call of the string form. */
  readonly afterKey: string | undefined;
}

type KeyedCalls = Pick<Effects, "waker" | "keyedFailures">;

interface WaitTraits<Recorded> {
  /** Whether the wait would accept an event that was accepted at another position. */
  readonly fits?: ((recorded: Recorded) => boolean) | undefined;
  /** Returns the duration and the source position of a sleep, or the hash of a condition. One equal mark identifies the wait. */
  readonly marks?: (() => (number | string)[]) | undefined;
}

/** Matches each wait without a key with the recorded wait at the same position in the node. */
export class WaitMatching<Recorded extends { readonly to: WaitOrigin }> {
  readonly #replay: EffectReplay;
  /** The recorded waits that no call of this attempt has taken yet, by their `what`. */
  readonly #left = new Map<string, Recorded[]>();
  /** The kinds and names that more than one answer has. */
  readonly #repeated = new Set<string>();
  /** Recorded waits that this attempt must reach before it gets later effect results, each with the callback that reports reaching it. */
  readonly #expected = new Map<WaitOrigin, () => void>();
  /** The id of the latest effect that had failed before the previous wait. */
  #lastFailure: string | undefined;
  #lastKeyedFailure: string | undefined;
  readonly #keyed: KeyedCalls;

  constructor(replay: EffectReplay, keyed: KeyedCalls, recorded: Iterable<Recorded>) {
    this.#keyed = keyed;
    this.#replay = replay;
    for (const one of recorded) {
      const { to } = one;
      if (to.lead) this.#expected.set(to, replay.expect(to.within, to.lead));
      if (this.#left.has(to.what)) this.#repeated.add(to.what);
      getOrInsert(this.#left, to.what, () => []).push(one);
    }
  }

  /** Registers a call of a wait. */
  arrive(what: string, traits: WaitTraits<Recorded>): PlacedWait {
    const call = this.#replay.calls.addWait();
    const waiting = {
      call,
      what,
      branch: runningBranch(),
      lead: this.#replay.leadOf(call),
      afterKey: this.#keyed.waker,
    };
    // Match recorded waits by position and not by question, so that a changed question does not block the replay of later results.
    for (const [to, reached] of this.#expected) {
      if (!this.isAt(to, this.#spotOf(waiting))) continue;
      this.#expected.delete(to);
      reached();
    }
    return { ...waiting, caught: this.#caught(traits) };
  }

  #caught({ marks }: WaitTraits<Recorded>): WaitOrigin["caught"] {
    const keyed = this.#keyed.keyedFailures.at(-1);
    if (marks && keyed !== this.#lastKeyedFailure)
      return { effect: (this.#lastKeyedFailure = keyed!), marks: marks() };
    const effect = this.#replay.calls.lastFailure;
    if (marks === undefined || effect === undefined || effect === this.#lastFailure)
      return undefined;
    this.#lastFailure = effect;
    return { effect, marks: marks() };
  }

  /** Takes the recorded wait that belongs to this call, if there is one. */
  match(waiting: PlacedWait, { fits, marks }: WaitTraits<Recorded>): Recorded | undefined {
    const { what } = waiting;
    let own: (number | string)[] | undefined;
    const all = this.#left.get(what) ?? [];
    // A replay in which an effect succeeds skips the back-off of its `catch` block. That must not count for a different wait.
    const left = all.filter(
      ({ to: { caught } }) =>
        !caught ||
        caught.marks.some((one) => (own ??= marks!()).includes(one)) ||
        this.#replay.calls.failed.has(caught.effect) ||
        this.#keyed.keyedFailures.includes(caught.effect),
    );
    const here = this.#spotOf(waiting);
    const inParent = ({ to }: { to: WaitOrigin }): boolean => to.within === here.within;
    const isExact = (to: WaitOrigin): boolean =>
      to.branch === here.branch && typeof to.cause === typeof here.cause;
    let index = left.findIndex(({ to }) => isExact(to) && this.isAt(to, here));
    if (index < 0) index = left.findIndex(({ to }) => this.isAt(to, here));
    if (index < 0 && WITH_INPUT.test(what)) index = left.findIndex(inParent);
    // A pool may give an item to another worker. The item's previous effect then identifies the wait, and the worker's index does not.
    if (index < 0 && followsOwnEffect(waiting)) {
      const depth = here.branch!.split(".").length;
      index = left.findIndex(
        ({ to }) =>
          to.branch?.split(".").length === depth &&
          this.isAt({ ...to, branch: here.branch! }, here),
      );
    }
    // In a node without branches, a different position only means that the code before the wait has changed.
    if (index < 0 && !this.#replay.calls.parallel) {
      index = left.findIndex(
        (one) => inParent(one) && !one.to.parallel && mayBeOneBranch(one.to.branch, here.branch),
      );
    }
    if (index < 0 && fits !== undefined)
      index = left.findIndex((one) => inParent(one) && fits(one));
    if (index < 0) return undefined;
    const [found] = all.splice(all.indexOf(left[index]!), 1);
    this.#expected.get(found!.to)?.();
    return found;
  }

  /** Marks a wait as answered, so that the calls after it get different replay positions than while it suspended the node. */
  pass(call: Call, { id, what, others = 0, parallel }: WaitOrigin): void {
    if (what === "until") return; // `until` never throws synchronously, and may never have waited
    call.id = ANSWERED + id;
    call.others = others;
    call.isUnique = !this.#repeated.has(what);
    if (parallel) this.#replay.calls.moved = true;
  }

  /** Returns a wait's position in the node. Waits that are called with no `await` between them share it, and are answered in order. */
  #spotOf({ call, branch, afterKey }: PlacedWait): WaitPosition {
    const { within, after: previous } = placeOf(call.burst[0]!);
    const after = afterKey ?? previous;
    return {
      cause: afterKey ?? (typeof call.cause === "string" ? call.cause : call.cause.rank),
      ...(within !== undefined && { within }),
      ...(after !== undefined && { after }),
      ...(branch !== undefined && { branch }),
    };
  }

  /**
   * Whether two positions of a wait match. Tolerates a `Promise.all` that ended with plain I/O in one attempt, and an effect in the next.
   */
  isAt(to: WaitPosition, here: WaitPosition): boolean {
    if (to.within !== here.within || to.after !== here.after) return false;
    if (!mayBeOneBranch(to.branch, here.branch)) return false;
    const { progress } = this.#replay.calls;
    const [was, is] = [to.cause, here.cause];
    if (typeof was === "number") return typeof is === "number" || progress.hadBefore(is, was);
    return typeof is === "number" ? progress.hadBefore(was, is) : was === is;
  }

  /** Returns what is stored to identify a call of a wait. */
  originOf(waiting: PlacedWait): Omit<WaitOrigin, "id" | "what"> {
    const { call, lead, caught } = waiting;
    const others = call.burst.length - 1 - call.burst.indexOf(call);
    return {
      ...this.#spotOf(waiting),
      ...(lead && { lead }),
      ...(caught && { caught }),
      ...(others > 0 && { others }),
      ...(this.#replay.calls.parallel && { parallel: true }),
    };
  }
}

/** Whether a wait follows an effect that was called under the same `Promise.all` indexes, and so cannot be that of a sibling branch. */
function followsOwnEffect({ call, branch }: PlacedWait): boolean {
  let { before } = call;
  while (before && !before.loose) ({ before } = before);
  return (
    before?.identified !== undefined && branch?.endsWith("$") === true && before.branch === branch
  );
}
