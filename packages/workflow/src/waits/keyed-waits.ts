import { MeshError, doubtfulEffect, quote, type Effects, type EnclosingEffect } from "@plexus/core";
import { defaultKey, labelOf, ranBesideOthers, type RecordedWait } from "./recorded-waits.ts";

/** The calls of one kind of wait, in the node's function or in one run of an effect's. */
export interface Calls {
  count: number;
  /** True until the latest of them has returned. */
  isOpen: boolean;
}

/** The record that a wait has found. It has `calls` if it counts among those without a key. */
export interface Found {
  readonly recorded?: RecordedWait | undefined;
  readonly calls?: Calls;
}

/** The kinds that a wait may have had before a deploy added its key. */
export interface EarlierKinds {
  /** These name the same item as the key, or the key has no ids. */
  readonly sameItem: readonly string[];
  /** These lack the key's ids, so their record may be another item's. */
  readonly anyItem: readonly string[];
}

/**
 * Finds the recorded wait of a key. The default key of a wait is its kind. A task that began under
 * an earlier release may repeat a kind in sequence, and its nth call then gets the nth record.
 */
export class KeyedWaits {
  /** Set once an effect has thrown. It may succeed in a replay, which then makes other calls. */
  hasEffectFailed = false;
  readonly isCounted: boolean;
  readonly #effects: Effects;
  /** By kind, and then by key. */
  readonly #byKey = new Map<string, Map<string, RecordedWait>>();
  readonly #byDefaultKey = new Map<string, RecordedWait[]>();
  /** By enclosing effect, and then by kind. A retry of the effect counts anew. */
  readonly #calls = new Map<EnclosingEffect | undefined, Map<string, Calls>>();

  constructor(recorded: Iterable<RecordedWait>, isCounted: boolean, effects: Effects) {
    this.isCounted = isCounted;
    this.#effects = effects;
    for (const one of recorded) this.add(one);
  }

  add(recorded: RecordedWait): void {
    const { key, what } = recorded.to;
    if (key !== undefined) this.#keysOf(what).getOrInsert(key, recorded);
    else this.#byDefaultKey.getOrInsertComputed(defaultKey(recorded.to), () => []).push(recorded);
  }

  find(key: string, what: string): RecordedWait | undefined {
    return this.#byKey.get(what)?.get(key);
  }

  /**
   * Finds the record of a call without a key. Breaks the attempt at a repeat that is not exact.
   * @param ms the duration of a sleep
   */
  next(what: string, ms?: number): Found {
    const calls = this.#callsOf(what);
    const records = this.#recordsOf(what);
    const recorded = records[calls.count];
    const isSkipped = this.#isSkippedBackOff(recorded, ms);
    if (calls.count > 0 || isSkipped) {
      if (!this.isCounted) throw this.#effects.stop(repeatedWait(what));
      const isInSequence = !calls.isOpen && !areParallel(records);
      if (!isInSequence || isSkipped || this.hasEffectFailed) this.#doubt(what);
    }
    calls.count++;
    calls.isOpen = true;
    return { recorded, calls };
  }

  /** Whether the record is of another sleep, which followed a failure that has not come again. */
  #isSkippedBackOff(recorded: RecordedWait | undefined, ms: number | undefined): boolean {
    const backOff = recorded?.to.afterFailure;
    return backOff !== undefined && !this.hasEffectFailed && backOff.ms !== ms;
  }

  /** Takes the record that a wait has got before a deploy added its key. */
  adopt(
    key: string,
    what: string,
    { sameItem, anyItem }: EarlierKinds,
    fits: (recorded: RecordedWait) => boolean,
  ): Found {
    const kind = [...sameItem, ...anyItem].find((one) => this.#recordsOf(one).length > 0);
    if (kind === undefined) return {};
    const records = this.#recordsOf(kind);
    const { count } = this.#callsOf(kind);
    if (this.isCounted) {
      if (!areParallel(records)) return count < records.length ? this.next(kind) : {};
      return sameItem.includes(kind) ? this.next(kind) : this.#doubt(kind);
    }
    const recorded = records[0]!;
    if (count > 0 || !sameItem.includes(kind)) return {};
    if (recorded.to.afterFailure || !fits(recorded)) return {};
    records.shift();
    this.#keysOf(what).set(key, recorded);
    return { recorded };
  }

  #keysOf(what: string): Map<string, RecordedWait> {
    return this.#byKey.getOrInsertComputed(what, () => new Map());
  }

  #recordsOf(what: string): RecordedWait[] {
    const within = this.#effects.enclosing()?.id;
    return this.#byDefaultKey.get(defaultKey({ within, what })) ?? [];
  }

  #callsOf(what: string): Calls {
    const byKind = this.#calls.getOrInsertComputed(this.#effects.enclosing(), () => new Map());
    return byKind.getOrInsertComputed(what, () => ({ count: 0, isOpen: false }));
  }

  #doubt(what: string): never {
    throw this.#effects.stop(doubtfulEffect(labelOf(what)));
  }
}

function areParallel(records: readonly RecordedWait[]): boolean {
  return records.some(({ to }) => ranBesideOthers(to));
}

function repeatedWait(what: string): MeshError {
  const [wait, call] = withKey(what);
  const text = `${wait} is called twice without a key, so a replay could not tell the calls apart. Give each a key, as in ${call}. A wait throws to suspend its node, so keep it out of loops that retry every error.`;
  return new MeshError("INVALID_CONTRACT", text, { retryable: false });
}

/** Describes a kind of wait, and writes its call with a key. */
function withKey(what: string): [wait: string, call: string] {
  if (what === "sleep") return ["A sleep", 'ctx.sleep(duration, { key: ["sleep", item.id] })'];
  if (what === "until") return ["A condition", 'ctx.until(holds, { key: ["until", item.id] })'];
  if (what.startsWith("question"))
    return ["The same question", 'ctx.interrupt(question, schema, { key: ["ask", item.id] })'];
  const name = quote(what.slice("event ".length));
  return [`The wait for ${name}`, `ctx.waitFor(${name}, { key: [${name}, item.id] })`];
}
