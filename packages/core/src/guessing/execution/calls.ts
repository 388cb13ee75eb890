import type { AsyncLocalStorage } from "node:async_hooks";
import { effectBody, handlerStates, isStarting } from "../../effects/handler-start.ts";
import { currentTrace, isAwaited, type Trace } from "./branch.ts";
import type { EnclosingEffect } from "../../effects/enclosing-effect.ts";
import type { Lead, Progress } from "./leads.ts";
import { afterMicrotasks } from "../../effects/microtasks.ts";

/** Identifies where in a handler an effect or a wait is called, regardless of which parallel branch runs first. */
export interface Place {
  /** The id of the enclosing effect, whose function made the call. */
  readonly within?: string | undefined;
  /** The id of the previous effect or answered wait in the same branch. */
  readonly after?: string | undefined;
  /**
   * The id of the effect whose result triggered this call, if a `Promise.all` or a race made it differ from the branch's previous effect.
   */
  readonly woken?: string | undefined;
  /** The branch's indexes in `Promise.all`, if they are needed and known. */
  readonly branch?: string | undefined;
}

/** The value of {@link Place.woken} for a call that follows the previous call with no `await` between them. */
export const JOINED = "#joined";

/** The prefix that marks an id as belonging to a finished wait (a question, sleep or event), and not to an effect. */
export const ANSWERED = "?";

export function isAnswer(id: string | undefined): boolean {
  return id?.startsWith(ANSWERED) === true;
}

/** One call of an effect or a wait. */
export interface Call {
  readonly parent: Call | undefined;
  /** The previous call in the async context. When branches start together, each inherits the last call of the branch before it. */
  readonly before: Call | undefined;
  /** The group of calls that were made synchronously with this call, with no `await` between them. */
  readonly burst: readonly Call[];
  readonly branch: string | undefined;
  /** The call's timing may differ in a replay, because it is the first inside an effect, or follows a timer or I/O outside any effect. */
  readonly loose: boolean;
  /** The call is `loose`, and the handler awaits it neither directly nor through `Promise.all`, as in a pool library. */
  readonly detached: boolean;
  readonly library: Trace["library"];
  /** A library runs the call's code, or the handler does not await it. It is known only for a call that is `loose` or traced. */
  readonly inPool: boolean;
  readonly inQueue: boolean;
  readonly inBranch: boolean;
  readonly script: Trace["script"];
  readonly inHelper: Trace["inHelper"];
  readonly isStartedByLibrary: boolean;
  readonly isResumedByLibrary: boolean;
  /** Like `library`, but also known for a traced call. */
  readonly seenLibrary: Trace["library"];
  /** The call is `loose` and branches run in parallel, so its order relative to their calls may differ in a replay. */
  readonly stray: boolean;
  readonly woken: string | undefined;
  /** The trigger of this call: an effect's id, "" for the handler's start, or, after a timer or I/O, the execution's progress then. */
  readonly cause: string | Lead;
  /** Other branches have made calls since the previous call of this branch. */
  readonly overtaken: boolean;
  /** An item of any pool has begun with a wait before this call. `askingItem` is that wait, if no result or I/O lies between them. */
  readonly afterAsking: boolean;
  readonly askingItem: Call | undefined;
  /** Numbers the event loop turn of a call whose timing may differ in a replay. Calls with no timer or I/O between them share it. */
  readonly turn: number;
  /** The id by which later calls refer to this call. A wait has no id until it is answered. */
  id?: string;
  /** For an effect: true until it has returned a result. */
  open?: boolean;
  /** For an effect whose function has thrown an error: its name, its input, and the branch that awaited it. */
  failed?: {
    readonly name: string;
    readonly work: string | undefined;
    readonly branch?: string | undefined;
  };
  /** For an effect: resolves when its id has been assigned. */
  identified?: Promise<unknown>;
  /** For an answered wait: how many calls of other branches followed it synchronously in the execution that it suspended. */
  others?: number;
  /** For an answered wait: no other answer is for the same question or event. */
  isUnique?: boolean;
  /** For an effect: the result of {@link answerBefore}. */
  answer?: Call | undefined;
  /** The call comes after its handler has thrown, and must not run. Its branch may take that for a failure of the effect. */
  refused: boolean;
  /** An answered wait whose position this call shares. The calls between the two are new since that wait was answered. */
  beside?: Call;
  /** For an effect: the error that a wait inside its function has thrown. */
  suspension?: Error;
  /** The call stands for an enclosing effect with a key, of which only the id is known. */
  readonly hasKey?: boolean;
}

/** The state of the running branch, kept in the async context. */
interface BranchState {
  readonly calls?: Calls;
  readonly parent?: Call | undefined;
  readonly last?: Call;
}

const branchStates = handlerStates as AsyncLocalStorage<BranchState>;

/** Returns the running branch's indexes in `Promise.all`. Undefined at a handler's start, when the stack is still its caller's. */
export function runningBranch(): string | undefined {
  return !isStarting() ? currentTrace().branch : undefined;
}

/** Tracks the parallel branches of one execution, to give each effect or wait a position that is the same in every replay. */
export class Calls {
  /** True once branches have run in parallel. */
  parallel = false;
  /** True once the order of calls may differ in a replay. */
  unsteady = false;
  /** The id of the latest effect that has thrown an error. It may succeed in a replay, which then makes other calls. */
  lastFailure: string | undefined;
  /** The ids of all effects that have thrown an error. */
  readonly failed = new Set<string>();
  /** True once a condition has been polled. Polling takes no time in a replay, so the timing of all later calls may differ. */
  polls = false;
  /** True once a wait in a parallel branch is answered. That branch then makes more calls, which shifts the positions of later calls. */
  moved = false;
  /** The id of the effect whose result resumed the running code. It is "" at the start, and undefined after a timer or I/O. */
  waker: string | undefined;
  /** The id of the latest effect whose result has resumed several items of a pool. */
  sharedPromise: string | undefined;
  #burst: Call[] | undefined;
  /** The latest call of any branch. */
  last: Call | undefined;
  #hasAskingItem = false;
  #askingItem: Call | undefined;
  #turn = 0;
  #turning = false;
  #refusing = false;
  readonly progress: Progress;

  readonly #enclosing: (() => EnclosingEffect | undefined) | undefined;

  constructor(progress: Progress, enclosing?: () => EnclosingEffect | undefined) {
    this.#enclosing = enclosing;
    this.progress = progress;
  }

  /**
   * Registers a call of an effect or wait. Its position is known one microtask later, once all synchronous calls have been made.
   * @param traced reads the stack trace even if the call follows no I/O
   */
  add(traced = false): Call {
    const { parent, last: before } = this.#branchState();
    const joins = before !== undefined && this.#burst?.at(-1) === before;
    const burst = joins ? this.#burst! : this.#beginBurst();
    // A call's timing may differ in a replay if that is so for the previous call, and no timer or I/O lies between the two.
    const echoes = before?.loose === true && this.#turning && before.turn === this.#turn;
    const loose = joins ? before.loose : echoes || this.#isLoose(parent, before);
    const trace: Trace = joins ? before : loose && !isStarting() ? currentTrace() : {};
    const { branch, detached = false, library } = trace;
    const seen = traced && !loose ? currentTrace() : trace;
    if ((joins && before.open) || branch !== undefined) this.parallel = true;
    const stray = joins ? before.stray : loose && this.parallel;
    if (stray) this.unsteady = true;
    let woken: string | undefined;
    if (joins) woken = JOINED;
    else if (echoes && before.open) woken = "";
    else if (!loose && before && before.id !== this.waker) woken = this.waker;
    const overtaken = (before ?? parent) !== this.last;
    const turn = loose ? this.#currentTurn() : 0;
    const cause = joins ? before.cause : loose ? this.progress.lead() : this.waker!;
    const call = {
      parent,
      before,
      burst,
      branch,
      loose,
      detached,
      library,
      script: trace.script,
      inHelper: trace.inHelper,
      inPool: seen.detached === true || seen.library !== undefined,
      inQueue: seen.inQueue === true,
      inBranch: seen.branch !== undefined,
      isStartedByLibrary: seen.library === "calls",
      isResumedByLibrary: seen.isResumedByLibrary === true,
      seenLibrary: seen.library,
      stray,
      woken,
      cause,
      overtaken,
      afterAsking: this.#hasAskingItem,
      askingItem: this.#askingItem,
      refused: this.#refusing || (before?.refused ?? false),
      turn,
    };
    if (this.last && sharesPromise(call, this.last)) this.sharedPromise = this.waker;
    burst.push(call);
    this.last = call;
    branchStates.enterWith({ calls: this, parent, last: call });
    return call;
  }

  /** Registers a question, a sleep or a wait for an event. */
  addWait(): Call {
    const call = this.add(true);
    if (call.inPool && !isInItem(call)) {
      this.#hasAskingItem = true;
      this.#askingItem = call;
      afterMicrotasks(() => (this.#askingItem = undefined));
    }
    return call;
  }

  /** Refuses a call and the calls that its error leads to, such as a fallback in a `catch` block. */
  refuse(call: Call): void {
    call.refused = this.#refusing = true;
    afterMicrotasks(() => (this.#refusing = false));
  }

  /** Runs the function of an effect, with that effect as the parent of the calls that it makes. */
  inside<T>(parent: Call, run: () => T): Promise<T> {
    return branchStates.run({ calls: this, parent }, () => effectBody(run));
  }

  /** The first call inside an effect with a key begins a branch, as it does inside an effect of the string form. */
  #branchState(): BranchState {
    const stored = branchStates.getStore();
    const state = stored?.calls === this ? stored : {};
    const enclosing = this.#enclosing?.();
    const parent = enclosing as Call | undefined;
    return enclosing?.hasKey && state.parent !== parent ? { parent } : state;
  }

  #isLoose(parent: Call | undefined, before: Call | undefined): boolean {
    if (isStarting() && this.last === undefined) {
      this.waker = "";
      afterMicrotasks(() => (this.waker = undefined));
    }
    return this.polls || this.waker === undefined || (parent !== undefined && before === undefined);
  }

  #beginBurst(): Call[] {
    const burst: Call[] = (this.#burst = []);
    queueMicrotask(() => {
      if (this.#burst === burst) this.#burst = undefined;
      separateBranches(burst);
    });
    return burst;
  }

  #currentTurn(): number {
    if (this.#turning) return this.#turn;
    this.#turning = true;
    afterMicrotasks(() => (this.#turning = false));
    return ++this.#turn;
  }
}

/** Keeps the call positions of later branches stable for replay when an answered wait lets its own branch make more calls. */
function separateBranches(burst: readonly Call[]): void {
  if (burst.length < 2) return;
  const earlier = [...burst];
  for (let i = burst.length - 1; i >= 0; i--) {
    const wait = burst[i]!;
    if (wait.others === undefined) continue;
    const next = earlier.length - wait.others;
    if (next <= i) continue; // the handler's code has changed since the wait was recorded
    if (wait.others > 0) earlier[next]!.beside = wait;
    earlier.splice(i + 1, next - i - 1);
  }
}

/**
 * Whether a pool has started a call. A queue starts its first items on the handler's stack, as a library for tracing does, but the handler
 * does not await them. Call it from the function that the call's own code awaits.
 */
export function isOfPool({ isStartedByLibrary, seenLibrary }: Call): boolean {
  return isStartedByLibrary || (seenLibrary === "wraps" && !isAwaited());
}

/** Whether a call comes from the function of a pool's item, after that has awaited something. */
export function isInItem({ inPool, seenLibrary = "awaits" }: Call): boolean {
  return inPool && seenLibrary === "awaits";
}

/** Whether one result has resumed two items, of which only one has called that effect. */
function sharesPromise(call: Call, other: Call): boolean {
  const isOfOther = other.before !== call.before && other.before?.id === call.cause;
  return isOfOther && other.cause === call.cause && other.burst !== call.burst && isInItem(call);
}

/** The effect or answered wait that a call follows in its branch. */
export function predecessorOf(call: Call): Call | undefined {
  for (let at = call; ;) {
    const { beside, before } = at;
    if (beside !== undefined) at = beside;
    else if (before === undefined || before.identified || before.id !== undefined) return before;
    else at = before;
  }
}

/** Whether a call follows an answered wait with no `await` between them, so that the wait identifies it. */
export function followsAnswer({ after, woken }: Place): boolean {
  return woken === JOINED && isAnswer(after);
}

/** Whether a call's branch has awaited the effect with this id. */
export function continuesAfter(call: Call, id: string): boolean {
  for (let at = call; at.before && at.woken !== JOINED; at = at.before)
    if (at.before.id === id) return true;
  return false;
}

/** The answered wait that a call follows with no `await` between them. */
export function answerBefore(call: Call): Call | undefined {
  const before = call.woken === JOINED ? predecessorOf(call) : undefined;
  if (before?.burst !== call.burst) return undefined;
  return before.identified ? before.answer : before;
}

/** Returns the position by which a replay identifies a call. The previous call of its branch must already have its id. */
export function placeOf(call: Call): Place {
  const { parent, woken, branch } = call;
  return { within: parent?.id, after: predecessorOf(call)?.id, woken, branch };
}
