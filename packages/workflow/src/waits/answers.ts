import { isDeepStrictEqual } from "node:util";
import {
  MeshError,
  WaitMatching,
  asRecorded,
  fingerprint,
  inputDigest,
  keyOption,
  quote,
  type EffectKey,
  type EffectReplay,
  type Effects,
  type PlacedWait,
  type ReadKey,
} from "@plexus/core";
import type { QuestionOptions } from "../model/context.ts";
import type { Asked, Offer, Task, Wait } from "../model/run.ts";
import { isKept, withSpare } from "../model/task.ts";
import { KeyedWaits, questionOf, type RecordedWait } from "./keyed-waits.ts";

/** How often a question may come back changed after its answer before the node fails. */
const MAX_CHANGES = 3;

const CHANGED =
  "The question has changed since it was answered, so the answer does not count for it.";

/** One call of `interrupt`, `sleep`, `waitFor` or `until`, with the earlier answer or new wake-up value that was found for it. */
export interface Waiting {
  /** The kind of the wait, with the name of its event, or the name and digest of its question. */
  readonly what: string;
  /** The id of the wait's key. A wait without a key has `place` instead. */
  readonly key?: string;
  readonly place?: PlacedWait;
  /** The value that this wait returned in an earlier attempt. */
  readonly known?: { readonly answer: unknown; readonly late: boolean };
  /** A value or timeout that has arrived for this wait, but is not among the accepted answers yet. */
  readonly offer?: Offer | undefined;
}

interface WaitTraits {
  readonly key?: EffectKey | undefined;
  /** Whether the wait would accept an event that another wait has accepted. */
  readonly fits?: (answer: unknown) => boolean;
  /** For a wait without a key: returns the duration and the source position of a sleep, or the hash of a condition. */
  readonly marks?: () => (number | string)[];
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
  readonly effects: Effects<EffectReplay>;
  readonly #task: Task;
  /** The earlier answers and new wake-up values that no wait of this attempt has used yet. */
  readonly #left = new Map<number | Offer, RecordedWait>();
  #keyed: KeyedWaits | undefined;
  #placed: WaitMatching<RecordedWait> | undefined;
  readonly #answered: unknown[] = [];
  readonly #asked: (Asked | null)[] = [];
  readonly #late: number[] = [];
  /** Counts the unnamed waits, because earlier releases matched answers by this position. */
  #position = 0;

  /** @param effectsOf creates the attempt's effects, which call `onReplay` at the first effect or wait without a key */
  constructor(
    task: Task,
    effectsOf: (onReplay: (replay: EffectReplay) => void) => Effects<EffectReplay>,
  ) {
    this.#task = task;
    const { asked = {}, offer, spare = [], effects, origins = {} } = task;
    const had = new Set<string>();
    const add = (to: Asked | undefined, has: number | Offer): void => {
      if (to === undefined || had.has(to.id)) return;
      had.add(to.id);
      this.#left.set(has, { to, has });
    };
    for (const [index, to] of Object.entries(asked)) add(to, Number(index));
    for (const [name, value] of Object.entries(effects)) {
      if (!Object.hasOwn(origins, name) && isKept(name, value)) add(value.to, value);
    }
    for (const one of offer ? [offer, ...spare] : spare) add(one.to, one);
    this.effects = effectsOf((replay) => {
      const unkeyed = [...this.#left.values()].filter(({ to }) => to.key === undefined);
      this.#placed = new WaitMatching(replay, this.effects, unkeyed);
    });
  }

  find(what: string, traits: WaitTraits = {}): Waiting {
    const key = keyOption(traits.key);
    if (key !== undefined) return this.#findByKey(key, () => [what], traits);
    const place = this.#matching.arrive(what, { marks: traits.marks });
    const waiting = { what, place };
    const { answers, asked = {}, offer } = this.#task;
    const position = this.#position++;
    if (position < answers.length && asked[position] === undefined) {
      return { ...waiting, known: this.#known(position) };
    }
    const has = this.#match(place, traits);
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
    const key = keyOption(options.key);
    const digest = fingerprint(question);
    if (key !== undefined) {
      if (name !== undefined || "input" in options) {
        const text = `The question ${quote(key[0])} has a key, and so takes no name and no input.`;
        throw new MeshError("INVALID_INPUT", text);
      }
      return this.#findByKey(key, (read) =>
        [undefined, read.name].map((one) => questionOf(one, digest, read.input)),
      );
    }
    const what = questionOf(name, digest, inputDigest(name ?? question, options));
    if (name === undefined) return this.find(what);
    this.claimName(name, false);
    const place = this.#matching.arrive(what, {});
    const counted = this.effects.stringForm.count(name);
    const old = [this.#task.effects[counted], this.#task.offer].find(
      (one): one is Offer =>
        isKept(counted, one) &&
        one.to === undefined &&
        isDeepStrictEqual(one.asked!.question, asRecorded(question)),
    );
    return { what, place, offer: (this.#match(place, {}) as Offer | undefined) ?? old };
  }

  /** A named question and an effect whose key is that name alone would share one record, so an attempt may not have both. */
  claimName(name: string, hasKey: boolean): void {
    this.effects.claimName(`#question ${name}`, hasKey, name);
  }

  /** @param kinds returns the wait's `what`, followed by others that it may have had before it got its key */
  #findByKey(key: EffectKey, kinds: (read: ReadKey) => string[], traits: WaitTraits = {}): Waiting {
    const read = this.effects.claimWait(key);
    const [what, ...others] = kinds(read) as [string, ...string[]];
    this.#keyed ??= new KeyedWaits(this.#left.values());
    const fits = this.#fits(traits);
    const isFree = (one: RecordedWait) => this.#left.has(one.has) && (fits?.(one) ?? true);
    const found =
      this.#keyed.find(read.id, what) ??
      this.#keyed.adopt(read, [what, ...others], this.effects.enclosing()?.id, isFree);
    const waiting = { what, key: read.id };
    if (found === undefined) return waiting;
    const { has } = found;
    // An offer stays unused until the wait accepts it or suspends the node, because another branch may suspend the node first.
    if (typeof has === "number" || found.to.key === undefined) this.#left.delete(has);
    return typeof has === "number"
      ? { ...waiting, known: this.#known(has) }
      : { ...waiting, offer: has };
  }

  get #matching(): WaitMatching<RecordedWait> {
    void this.effects.stringForm;
    return this.#placed!;
  }

  #match(place: PlacedWait, traits: WaitTraits): number | Offer | undefined {
    const found = this.#matching.match(place, { fits: this.#fits(traits), marks: traits.marks });
    if (found === undefined || !this.#left.delete(found.has)) return undefined; // a key may have adopted it
    if (typeof found.has === "number") this.#matching.pass(place.call, found.to);
    return found.has;
  }

  #fits({ fits }: WaitTraits): ((recorded: RecordedWait) => boolean) | undefined {
    return fits && (({ has }) => typeof has !== "number" || fits(this.#task.answers[has]));
  }

  /** Returns an accepted answer. The answers of this attempt follow those of the task. */
  #known(index: number): NonNullable<Waiting["known"]> {
    const { answers, late = [] } = this.#task;
    if (index < answers.length) return { answer: answers[index], late: late.includes(index) };
    return { answer: this.#answered[index - answers.length], late: this.#late.includes(index) };
  }

  /** Records that a wait returns. Callers omit `taken` for a named question, whose answer is stored as an effect. */
  take(waiting: Waiting, taken?: NonNullable<Waiting["known"]>): void {
    const { place, offer, key } = waiting;
    if (offer !== undefined) this.#left.delete(offer);
    // There is no wake-up value if the condition of `until` held at the first poll, so describe the wait here.
    const to = offer === undefined ? this.#describe(waiting, `held ${this.#next}`) : offer.to;
    if (place && offer?.to !== undefined) this.#matching.pass(place.call, offer.to);
    if (taken === undefined) return;
    if (key !== undefined) this.#keyed!.keep(key, waiting.what, { to: to!, has: this.#next });
    if (taken.late) this.#late.push(this.#next);
    this.#answered.push(taken.answer);
    this.#asked.push(to ?? null);
  }

  /** Adds the replay position to a wait before it is stored. Throws `INVALID_CONTRACT` for a question that changes after each answer. */
  complete(waiting: Waiting, wait: Wait, node: string): Wait {
    const { offer, spare = [], attempt } = this.#task;
    const again = waiting.offer?.to;
    if (waiting.offer !== undefined) this.#left.delete(waiting.offer);
    const missed = this.#unused ? withSpare(spare, offer!) : spare;
    const op = again?.op ?? this.#next + missed.length;
    const named = wait.kind === "interrupt" && wait.name !== undefined ? ` ${wait.name}` : "";
    const asked = this.#describe(waiting, again?.id ?? `${op}${named}`, op);
    if (wait.kind !== "interrupt" || again !== undefined) return { ...wait, op, asked };
    const changes = missed.filter(
      (one) =>
        this.#left.has(one) &&
        one.to!.what.startsWith("question") &&
        this.#isSameWait(one.to!, asked),
    );
    if (changes.length === 0) return { ...wait, op, asked };
    if (changes.length >= MAX_CHANGES && changes.at(-1)!.to!.attempt === attempt) {
      const text = `Node ${node} has changed its question after each of ${changes.length} answers, last to ${quote(wait.value)}. An answer counts only for the question that was shown. Compute what varies, such as the time, in ctx.effect(), and ask with its result.`;
      throw new MeshError("INVALID_CONTRACT", text, { retryable: false });
    }
    return { ...wait, op, asked, problem: CHANGED };
  }

  #isSameWait(earlier: Asked, asked: Asked): boolean {
    if (earlier.key !== undefined || asked.key !== undefined) return earlier.key === asked.key;
    return earlier.answers === asked.answers && this.#matching.isAt(earlier, asked);
  }

  /** Whether a deploy may have added or removed the key of a wait that has no answer, since one of its kind and the other form is unused. */
  hasChangedForm({ what, key, offer }: Waiting): boolean {
    if (offer !== undefined) return false;
    return [...this.#left.values()].some(
      ({ to }) => to.what === what && (to.key === undefined) !== (key === undefined),
    );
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
    return offer !== undefined && this.#left.has(offer);
  }

  get #next(): number {
    return this.#task.answers.length + this.#answered.length;
  }

  #describe({ what, key, place }: Waiting, id: string, op = this.#next): Asked {
    const origin = place ? this.#matching.originOf(place) : { key: key!, cause: "" };
    return { id, op, what, answers: this.#next, attempt: this.#task.attempt, ...origin };
  }
}
