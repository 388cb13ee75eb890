import { isDeepStrictEqual } from "node:util";
import {
  MeshError,
  answerName,
  asRecorded,
  fingerprint,
  inputDigest,
  keyOption,
  numberedId,
  quote,
  type EffectKey,
  type Effects,
  type ReadKey,
} from "@plexus/core";
import type { QuestionOptions } from "../model/context.ts";
import type { Asked, Offer, Task, Wait, WaitOrigin } from "../model/run.ts";
import { isKept, withSpare } from "../model/task.ts";
import { KeyedWaits, type EarlierKinds, type Found } from "./keyed-waits.ts";
import { offersOf, questionOf, type EarlierWaits, type RecordedWait } from "./recorded-waits.ts";

/** How often a question may come back changed after its answer before the node fails. */
const MAX_CHANGES = 3;

const CHANGED =
  "The question has changed since it was answered, so the answer does not count for it.";

/** The stored fields that identify a wait. */
type Origin = WaitOrigin & Pick<Asked, "key">;

/** One call of `interrupt`, `sleep`, `waitFor` or `until`, with the earlier answer or new wake-up value that was found for it. */
export interface Waiting extends Found {
  /** The kind of the wait, with the name of its event, or the name and digest of its question. */
  readonly what: string;
  readonly origin: Origin;
  /** The value that this wait returned in an earlier attempt. */
  readonly known?: { readonly answer: unknown; readonly late: boolean };
  /** A value or timeout that has arrived for this wait, but is not among the accepted answers yet. */
  readonly offer?: Offer | undefined;
}

interface WaitTraits {
  readonly key?: EffectKey | undefined;
  /** The duration of a sleep. */
  readonly ms?: number;
  /** Whether the wait would accept an event that it has received before it got its key. */
  readonly fits?: (answer: unknown) => boolean;
}

/** The answers that an attempt accepted before it was suspended, for its `waits` event. */
export interface Taken {
  readonly answered: readonly unknown[];
  readonly asked?: readonly (Asked | null)[];
  readonly late?: readonly number[];
  readonly unused?: true;
}

/** Gives each wait of an attempt its recorded answer, and collects the answers that the attempt accepts. */
export class Answers {
  readonly effects: Effects;
  readonly task: Task;
  readonly isPositional: boolean;
  /** The earlier answers and new wake-up values that no wait of this attempt has used yet. */
  readonly #left: Map<number | Offer, RecordedWait>;
  readonly #keyed: KeyedWaits;
  readonly #answered: unknown[] = [];
  readonly #asked: (Asked | null)[] = [];
  readonly #late: number[] = [];
  /** Counts the unnamed waits, because the earliest releases matched answers by this position. */
  #position = 0;
  /** The same for the questions of each name. */
  readonly #uses = new Map<string, number>();

  /** True if the task began under a release that allowed repeats without a key. */
  get isCounted(): boolean {
    return this.#keyed.isCounted;
  }

  constructor(task: Task, effects: Effects, { recorded, isCounted, isPositional }: EarlierWaits) {
    this.task = task;
    this.effects = effects;
    this.isPositional = isPositional;
    this.#left = new Map(recorded.map((one) => [one.has, one]));
    this.#keyed = new KeyedWaits(recorded, isCounted, effects);
  }

  effectFailed(): void {
    this.#keyed.hasEffectFailed = true;
  }

  find(what: string, { key: given, fits, ms }: WaitTraits = {}): Waiting {
    const key = keyOption(given);
    if (key !== undefined) {
      const read = this.effects.claimWait(key);
      const kinds =
        read.input === undefined
          ? { sameItem: [what], anyItem: [] }
          : { sameItem: [], anyItem: [what] };
      return this.#findByKey(read, what, kinds, fits);
    }
    const { answers, asked = {}, offer } = this.task;
    const found = this.#keyed.next(what, ms);
    const origin = this.#origin(ms);
    const position = this.#position++;
    if (position < answers.length && asked[position] === undefined)
      return this.#waiting(what, origin, { calls: found.calls! }, position);
    const isOld = offer !== undefined && offer.to === undefined && offer.asked === undefined;
    const old = isOld && position === answers.length ? offer : undefined;
    return this.#waiting(what, origin, found, found.recorded?.has ?? old);
  }

  /** Finds the answer to a question. A named question's answer is stored among the effects. */
  findQuestion(question: unknown, options: QuestionOptions): Waiting {
    const { name } = options;
    const key = keyOption(options.key);
    const digest = fingerprint(question);
    if (key !== undefined) {
      if (name !== undefined || "input" in options) {
        const text = `The question ${quote(key[0])} has a key, and so takes no name and no input.`;
        throw new MeshError("INVALID_INPUT", text);
      }
      const read = this.effects.claimWait(key);
      const kinds = (input?: string) =>
        [undefined, read.name].map((one) => questionOf(one, digest, input));
      const sameItem = kinds(read.input);
      return this.#findByKey(read, sameItem[0]!, { sameItem, anyItem: kinds() });
    }
    const what = questionOf(name, digest, inputDigest(name ?? question, options));
    if (name === undefined) return this.find(what);
    const found = this.#keyed.next(what);
    const old = this.#answerByPosition(name, question);
    return this.#waiting(what, this.#origin(), found, found.recorded?.has ?? old);
  }

  /** The earliest releases stored the nth answer of a name under `name#n`, without its wait. */
  #answerByPosition(name: string, question: unknown): Offer | undefined {
    const use = this.#uses.get(name) ?? 0;
    this.#uses.set(name, use + 1);
    const id = numberedId(name, use + 1);
    return [this.task.effects[id], this.task.offer].find(
      (one): one is Offer =>
        isKept(id, one) &&
        one.to === undefined &&
        isDeepStrictEqual(one.asked!.question, asRecorded(question)),
    );
  }

  /** Numbers the name of a new question, so that no earlier question of the task has it. */
  freeName(name: string): string {
    const taken = new Set(offersOf(this.task).map(({ asked }) => asked?.name));
    for (let use = 0; ; use++) {
      const id = numberedId(name, use + 1);
      if (!taken.has(id) && !taken.has(answerName(id))) return id;
    }
  }

  /** Returns the record of the answer to a named question, or undefined if it is stored. */
  recordOf(offer: Offer): { readonly name: string; readonly value: Offer } | undefined {
    const { name: asked, question } = offer.asked!;
    if (this.task.effects[asked] === offer) return undefined;
    const name = offer.to === undefined ? asked : answerName(asked);
    return { name, value: { ...offer, asked: { name, question } } };
  }

  #findByKey(
    { id: key }: ReadKey,
    what: string,
    kinds: EarlierKinds,
    fits: WaitTraits["fits"] = () => true,
  ): Waiting {
    const recorded = this.#keyed.find(key, what);
    const accepts = ({ has }: RecordedWait) =>
      typeof has !== "number" || fits(this.#known(has).answer);
    const found = recorded ? { recorded } : this.#keyed.adopt(key, what, kinds, accepts);
    return this.#waiting(what, { key }, found, found.recorded?.has);
  }

  /** The origin of a wait without a key that the running code calls. */
  #origin(ms?: number): Origin {
    const within = this.effects.enclosing()?.id;
    return {
      ...(within !== undefined && { within }),
      ...(!this.#keyed.isCounted && { once: true }),
      ...(this.#keyed.hasEffectFailed && { afterFailure: { ms } }),
    };
  }

  #waiting(what: string, origin: Origin, found: Found, has: number | Offer | undefined): Waiting {
    // An offer stays unused until the wait accepts it or suspends the node, because another branch
    // may suspend the node first.
    if (typeof has !== "number") return { what, origin, ...found, offer: has };
    this.#left.delete(has);
    if (found.calls) found.calls.isOpen = false;
    return { what, origin, ...found, known: this.#known(has) };
  }

  /** Returns an accepted answer. The answers of this attempt follow those of the task. */
  #known(index: number): NonNullable<Waiting["known"]> {
    const { answers, late = [] } = this.task;
    if (index < answers.length) return { answer: answers[index], late: late.includes(index) };
    return { answer: this.#answered[index - answers.length], late: this.#late.includes(index) };
  }

  /** Records that a wait returns. Callers omit `taken` for a named question, whose answer is stored as an effect. */
  take(waiting: Waiting, taken?: NonNullable<Waiting["known"]>): void {
    const { offer, recorded, calls } = waiting;
    if (offer !== undefined) this.#left.delete(offer);
    if (calls) calls.isOpen = false;
    if (taken === undefined) return;
    // There is no wake-up value if the condition of `until` held at the first poll, so describe the wait here.
    const to = offer === undefined ? this.#describe(waiting, `held ${this.#next}`) : offer.to;
    // A retry of the enclosing effect makes the call again in this attempt, and gets this answer.
    if (recorded) recorded.has = this.#next;
    else if (to) this.#keyed.add({ to, has: this.#next });
    if (taken.late) this.#late.push(this.#next);
    this.#answered.push(taken.answer);
    this.#asked.push(to ?? null);
  }

  /** Adds its identity to a wait before it is stored. Throws `INVALID_CONTRACT` for a question that changes after each answer. */
  complete(waiting: Waiting, wait: Wait, node: string): Wait {
    const { offer, spare = [], attempt } = this.task;
    const again = waiting.offer?.to;
    if (waiting.offer !== undefined) this.#left.delete(waiting.offer);
    if (again !== undefined) return { ...wait, op: again.op, asked: again };
    const missed = this.#unused ? withSpare(spare, offer!) : spare;
    const op = this.#next + missed.length;
    const named = wait.kind === "interrupt" && wait.name !== undefined ? ` ${wait.name}` : "";
    const asked = this.#describe(waiting, `${op}${named}`, op);
    if (wait.kind !== "interrupt") return { ...wait, op, asked };
    const changes = missed.filter((one) => this.#left.has(one) && isReplacedBy(one.to!, asked));
    if (changes.length === 0) return { ...wait, op, asked };
    if (changes.length >= MAX_CHANGES && changes.at(-1)!.to!.attempt === attempt) {
      const text = `Node ${node} has changed its question after each of ${changes.length} answers, last to ${quote(wait.value)}. An answer counts only for the question that was shown. Compute what varies, such as the time, in ctx.effect(), and ask with its result.`;
      throw new MeshError("INVALID_CONTRACT", text, { retryable: false });
    }
    return { ...wait, op, asked, problem: CHANGED };
  }

  /** Whether a deploy may have added or removed the key of a wait that has no answer, since one of its kind and the other form is unused. */
  hasChangedForm({ what, origin, offer }: Waiting): boolean {
    if (offer !== undefined) return false;
    return [...this.#left.values()].some(
      ({ to }) => to.what === what && (to.key === undefined) !== (origin.key === undefined),
    );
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
    const { offer } = this.task;
    return offer !== undefined && this.#left.has(offer);
  }

  get #next(): number {
    return this.task.answers.length + this.#answered.length;
  }

  #describe({ what, origin }: Waiting, id: string, op = this.#next): Asked {
    return { id, op, what, answers: this.#next, attempt: this.task.attempt, ...origin };
  }
}

/** Whether the node asks a new question in place of an earlier one, whose answer it has not used. */
function isReplacedBy(earlier: Asked, asked: Asked): boolean {
  if (!earlier.what.startsWith("question") || earlier.key !== asked.key) return false;
  if (asked.key !== undefined) return true;
  return earlier.answers === asked.answers && earlier.within === asked.within;
}
