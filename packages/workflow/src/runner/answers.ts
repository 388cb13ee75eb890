import { isDeepStrictEqual } from "node:util";
import {
  ANSWERED,
  MeshError,
  asRecorded,
  fingerprint,
  inputDigest,
  mayBeOneBranch,
  placeOf,
  quote,
  runningBranch,
  type EffectReplay,
  type ReplayLead,
  type ReplayedCall,
} from "@plexus/core";
import type { QuestionOptions } from "../model/context.ts";
import type { Asked, Offer, Task, Wait } from "../model/run.ts";
import { isKept } from "../model/task.ts";

/** How often a question may come back changed after its answer before the node fails. */
const MAX_CHANGES = 3;

/** Matches the `what` of a question that states its input. */
const WITH_INPUT = /^question .* @[\w-]+$/;

const CHANGED =
  "The question has changed since it was answered, so the answer does not count for it.";

/** The position of a wait in the node's execution, and the result that led to it. */
type WaitPosition = Pick<Asked, "within" | "after" | "branch" | "cause">;

/** One call of `interrupt`, `sleep`, `waitFor` or `until`, with the earlier answer or new wake-up value that was found for it. */
export interface Waiting {
  readonly call: ReplayedCall;
  readonly branch: string | undefined;
  readonly lead: ReplayLead | undefined;
  /** The kind of the wait, with the name of its event, or the name and digest of its question. */
  readonly what: string;
  readonly caught?: Asked["caught"];
  /** The value that this wait returned in an earlier attempt. */
  readonly known?: { readonly answer: unknown; readonly late: boolean };
  /** A value or timeout that has arrived for this wait, but is not among the accepted answers yet. */
  readonly offer?: Offer | undefined;
}

interface WaitTraits {
  /** Whether the wait would accept an event that was accepted at another position. */
  readonly fits?: (answer: unknown) => boolean;
  /** Returns the duration and the source position of a sleep, or the hash of a condition. One equal mark identifies the wait. */
  readonly marks?: () => (number | string)[];
}

/** The answers that an attempt accepted before it was suspended, for its `waits` event. */
export interface Taken {
  readonly answered: readonly unknown[];
  readonly asked?: readonly (Asked | null)[];
  readonly late?: readonly number[];
  readonly unused?: true;
}

/** Matches each wait of an attempt with the recorded answer that was given to exactly that wait. */
export class Answers {
  readonly #task: Task;
  readonly replay: EffectReplay;
  /** The earlier answers (by index) and new wake-up values that no wait of this attempt has used yet, by the wait's kind and name. */
  readonly #left = new Map<string, { readonly to: Asked; readonly has: number | Offer }[]>();
  /** The kinds and names that more than one answer has. */
  readonly #repeated = new Set<string>();
  /** Recorded waits that this attempt must reach before it gets later effect results, each with the callback that reports reaching it. */
  readonly #expected = new Map<Asked, () => void>();
  readonly #answered: unknown[] = [];
  readonly #asked: (Asked | null)[] = [];
  readonly #late: number[] = [];
  /** Counts the unnamed waits, because earlier releases matched answers by this position. */
  #position = 0;
  #offerUsed = false;
  /** The id of the latest effect that had failed before the previous wait. */
  #lastFailure: string | undefined;

  constructor(task: Task, replay: EffectReplay) {
    this.#task = task;
    this.replay = replay;
    const { asked = {}, offer, spare = [], effects, origins = {} } = task;
    const had = new Set<string>();
    const add = (to: Asked | undefined, has: number | Offer): void => {
      if (to === undefined || had.has(to.id)) return;
      had.add(to.id);
      if (to.lead) this.#expected.set(to, replay.expect(to.within, to.lead));
      if (this.#left.has(to.what)) this.#repeated.add(to.what);
      this.#left.set(to.what, [...(this.#left.get(to.what) ?? []), { to, has }]);
    };
    for (const [index, to] of Object.entries(asked)) add(to, Number(index));
    for (const [name, value] of Object.entries(effects)) {
      if (!Object.hasOwn(origins, name) && isKept(name, value)) add(value.to, value);
    }
    for (const one of offer ? [offer, ...spare] : spare) add(one.to, one);
  }

  find(what: string, traits: WaitTraits = {}): Waiting {
    const waiting = { ...this.#arrive(what), caught: this.#caught(traits) };
    const { answers, asked = {}, offer } = this.#task;
    const position = this.#position++;
    if (position < answers.length && asked[position] === undefined) {
      return { ...waiting, known: this.#known(position) };
    }
    const has = this.#match(waiting, traits);
    if (typeof has === "number") return { ...waiting, known: this.#known(has) };
    const isOld = offer !== undefined && offer.to === undefined && offer.asked === undefined;
    if (has !== undefined || !isOld || position !== answers.length) {
      return { ...waiting, offer: has };
    }
    return { ...waiting, offer };
  }

  /** Finds the answer to a question. A named question's answer is stored among the effects, where earlier releases look for it. */
  findQuestion(question: unknown, options: QuestionOptions): Waiting {
    const { name } = options;
    const input = inputDigest(name ?? question, options);
    const what = `question ${JSON.stringify(name ?? null)} ${fingerprint(question)}${input ? ` @${input}` : ""}`;
    if (name === undefined) return this.find(what);
    const waiting = this.#arrive(what);
    const counted = this.replay.count(name);
    const old = [this.#task.effects[counted], this.#task.offer].find(
      (one): one is Offer =>
        isKept(counted, one) &&
        one.to === undefined &&
        isDeepStrictEqual(one.asked!.question, asRecorded(question)),
    );
    return { ...waiting, offer: (this.#match(waiting) as Offer | undefined) ?? old };
  }

  #arrive(what: string): Waiting {
    const call = this.replay.calls.addWait();
    const waiting = { call, what, branch: runningBranch(), lead: this.replay.leadOf(call) };
    // Match recorded waits by position and not by question, so that a changed question does not block the replay of later results.
    for (const [to, reached] of this.#expected) {
      if (!this.#isAt(to, this.#spotOf(waiting))) continue;
      this.#expected.delete(to);
      reached();
    }
    return waiting;
  }

  #caught({ marks }: WaitTraits): Asked["caught"] {
    const effect = this.replay.calls.lastFailure;
    if (marks === undefined || effect === undefined || effect === this.#lastFailure)
      return undefined;
    this.#lastFailure = effect;
    return { effect, marks: marks() };
  }

  #match(waiting: Waiting, { fits, marks }: WaitTraits = {}) {
    const { call, what } = waiting;
    let own: (number | string)[] | undefined;
    const all = this.#left.get(what) ?? [];
    // A replay in which an effect succeeds skips the back-off of its `catch` block. That must not count for a different wait.
    const left = all.filter(
      ({ to: { caught } }) =>
        !caught ||
        caught.marks.some((one) => (own ??= marks!()).includes(one)) ||
        this.replay.calls.failed.has(caught.effect),
    );
    const here = this.#spotOf(waiting);
    const inParent = ({ to }: { to: Asked }): boolean => to.within === here.within;
    const isExact = (to: Asked): boolean =>
      to.branch === here.branch && typeof to.cause === typeof here.cause;
    let index = left.findIndex(({ to }) => isExact(to) && this.#isAt(to, here));
    if (index < 0) index = left.findIndex(({ to }) => this.#isAt(to, here));
    if (index < 0 && WITH_INPUT.test(what)) index = left.findIndex(inParent);
    // A pool may give an item to another worker. The item's previous effect then identifies the wait, and the worker's index does not.
    if (index < 0 && followsOwnEffect(waiting)) {
      const depth = here.branch!.split(".").length;
      index = left.findIndex(
        ({ to }) =>
          to.branch?.split(".").length === depth &&
          this.#isAt({ ...to, branch: here.branch! }, here),
      );
    }
    // In a node without branches, a different position only means that the code before the wait has changed.
    if (index < 0 && !this.replay.calls.parallel) {
      index = left.findIndex(
        (one) => inParent(one) && !one.to.parallel && mayBeOneBranch(one.to.branch, here.branch),
      );
    }
    if (index < 0 && fits !== undefined) {
      const { answers } = this.#task;
      index = left.findIndex(
        (one) => inParent(one) && (typeof one.has !== "number" || fits(answers[one.has])),
      );
    }
    if (index < 0) return undefined;
    const { to, has } = all.splice(all.indexOf(left[index]!), 1)[0]!;
    this.#expected.get(to)?.();
    if (has === this.#task.offer) this.#offerUsed = true;
    if (typeof has === "number") this.#pass(call, to);
    return has;
  }

  /** Marks a wait as answered, so that the calls after it get different replay positions than while it suspended the node. */
  #pass(call: ReplayedCall, { id, what, others = 0, parallel }: Asked): void {
    if (what === "until") return; // `until` never throws synchronously, and may never have waited
    call.id = ANSWERED + id;
    call.others = others;
    call.isUnique = !this.#repeated.has(what);
    if (parallel) this.replay.calls.moved = true;
  }

  /** Returns a wait's position in the node. Waits that are called with no `await` between them share it, and are answered in order. */
  #spotOf({ call, branch }: Waiting): WaitPosition {
    const { within, after } = placeOf(call.burst[0]!);
    return {
      cause: typeof call.cause === "string" ? call.cause : call.cause.rank,
      ...(within !== undefined && { within }),
      ...(after !== undefined && { after }),
      ...(branch !== undefined && { branch }),
    };
  }

  /**
   * Whether two positions of a wait match. Tolerates a `Promise.all` that ended with plain I/O in one attempt, and an effect in the next.
   */
  #isAt(to: WaitPosition, here: WaitPosition): boolean {
    if (to.within !== here.within || to.after !== here.after) return false;
    if (!mayBeOneBranch(to.branch, here.branch)) return false;
    const { progress } = this.replay.calls;
    const [was, is] = [to.cause, here.cause];
    if (typeof was === "number") return typeof is === "number" || progress.hadBefore(is, was);
    return typeof is === "number" ? progress.hadBefore(was, is) : was === is;
  }

  #known(index: number): NonNullable<Waiting["known"]> {
    const { answers, late = [] } = this.#task;
    return { answer: answers[index], late: late.includes(index) };
  }

  /** Records that a wait returns. Callers omit `taken` for a named question, whose answer is stored as an effect. */
  take(waiting: Waiting, taken?: NonNullable<Waiting["known"]>): void {
    const { call, offer } = waiting;
    // There is no wake-up value if the condition of `until` held at the first poll, so describe the wait here.
    const to = offer === undefined ? this.#describe(waiting, `held ${this.#next}`) : offer.to;
    if (offer?.to !== undefined) this.#pass(call, offer.to);
    if (taken === undefined) return;
    if (taken.late) this.#late.push(this.#task.answers.length + this.#answered.length);
    this.#answered.push(taken.answer);
    this.#asked.push(to ?? null);
  }

  /** Adds the replay position to a wait before it is stored. Throws `INVALID_CONTRACT` for a question that changes after each answer. */
  complete(waiting: Waiting, wait: Wait, node: string): Wait {
    const { offer, spare = [], attempt } = this.#task;
    const again = waiting.offer?.to;
    const missed = [...spare, ...(this.#unused ? [offer!] : [])];
    const op = again?.op ?? this.#next + missed.length;
    const named = wait.kind === "interrupt" && wait.name !== undefined ? ` ${wait.name}` : "";
    const asked = this.#describe(waiting, again?.id ?? `${op}${named}`, op);
    if (wait.kind !== "interrupt" || again !== undefined) return { ...wait, op, asked };
    const left = new Set([...this.#left.values()].flat().map(({ has }) => has));
    const changes = missed.filter(
      (one) =>
        left.has(one) &&
        one.to!.what.startsWith("question") &&
        one.to!.answers === asked.answers &&
        this.#isAt(one.to!, asked),
    );
    if (changes.length === 0) return { ...wait, op, asked };
    if (changes.length >= MAX_CHANGES && changes.at(-1)!.to!.attempt === attempt) {
      const text = `Node ${node} has changed its question after each of ${changes.length} answers, last to ${quote(wait.value)}. An answer counts only for the question that was shown. Compute what varies, such as the time, in ctx.effect(), and ask with its result.`;
      throw new MeshError("INVALID_CONTRACT", text, { retryable: false });
    }
    return { ...wait, op, asked, problem: CHANGED };
  }

  /** True if an earlier release began the task's waits. The node then continues under the rules of that release. */
  get areOfEarlierRelease(): boolean {
    const { answers, asked = {}, offer, effects } = this.#task;
    const named = Object.entries(effects).flatMap(([name, one]) => (isKept(name, one) ? one : []));
    const offers = offer ? [offer, ...named] : named;
    return offers.some(({ to }) => !to) || answers.some((_, index) => !asked[index]);
  }

  /** The answers that this attempt has accepted, as fields of the `waits` event that records its suspension. */
  get taken(): Taken {
    return {
      answered: this.#answered,
      ...(this.#asked.length > 0 && { asked: this.#asked }),
      ...(this.#late.length > 0 && { late: this.#late }),
      ...(this.#unused && { unused: true }),
    };
  }

  get #unused(): boolean {
    const { offer } = this.#task;
    if (offer?.to === undefined || this.#offerUsed) return false;
    return this.#left.get(offer.to.what)?.some(({ has }) => has === offer) === true;
  }

  get #next(): number {
    return this.#task.answers.length + this.#answered.length;
  }

  #describe(waiting: Waiting, id: string, op = this.#next): Asked {
    const { call, what, lead, caught } = waiting;
    const { burst } = call;
    const others = burst.length - 1 - burst.indexOf(call);
    return {
      id,
      op,
      what,
      answers: this.#next,
      attempt: this.#task.attempt,
      ...this.#spotOf(waiting),
      ...(lead && { lead }),
      ...(caught && { caught }),
      ...(others > 0 && { others }),
      ...(this.replay.calls.parallel && { parallel: true }),
    };
  }
}

/** Whether a wait follows an effect that was called under the same `Promise.all` indexes, and so cannot be that of a sibling branch. */
function followsOwnEffect({ call, branch }: Waiting): boolean {
  let { before } = call;
  while (before && !before.loose) ({ before } = before);
  return (
    before?.identified !== undefined && branch?.endsWith("$") === true && before.branch === branch
  );
}
