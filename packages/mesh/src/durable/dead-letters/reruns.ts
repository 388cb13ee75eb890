// `plexus dlq retry --run` deletes no record. The task's host stores a marker among the effects,
// and the named records that precede it count as replaced. So every later execution, `why` and a
// replay can tell them from the records alone.
import { FOLLOW_UP, isAwaitedResult, type EffectRecord } from "@plexus/core";
import { CHANGED, CHANGED_SENDS, WAIVED } from "../../runtime/sends/refused-send.ts";
import { LoopRecords, choosing, loopEffectOf, type LoopTurn } from "./loop-records.ts";

type Named = Pick<EffectRecord, "name" | "origin">;

const MARKER = `${FOLLOW_UP}rerun `;
/** Ends a record's name: the hash of its key's ids, and the part of a group. */
const TAIL = /(@[\w-]{16})?(#events-\d+-\d+)?$/;
/**
 * Precedes a loop's name in a marker, if the retry keeps the loop's first steps. A plain name
 * replaces the whole loop. No effect's name begins so.
 */
export const RESUME = "@";
/** The entry of a marker that drops the failures which the work has kept. */
export const DROP_FAILURES = "#failures";

/** The name of a retry's marker. It is also the value of a header, so it is ASCII. */
export function markerOf(retry: string, names: readonly string[]): string {
  return MARKER + [retry, ...names].map((one) => encodeURIComponent(one.toWellFormed())).join(" ");
}

/** True for the record of an execution that has refused a send whose content had changed. */
export function isRefusedSend({ name }: Named): boolean {
  return name.replace(TAIL, "") === CHANGED;
}

export function effectName({ name, origin }: Named): string {
  return origin?.name ?? name;
}

/** The records that `--run` with these names replaces. A tool's own effects go with its result. */
export function chosenBy<T extends Named>(entries: readonly string[], records: readonly T[]): T[] {
  const resumed = entries.filter((one) => one.startsWith(RESUME)).map((one) => one.slice(1));
  const names = [...entries, ...resumed];
  const kept = new Set(keptSteps(resumed, records));
  const isNamed = (one: T) => {
    if (isRefusedSend(one)) return names.includes(CHANGED_SENDS);
    return /^[^#@]/.test(one.name) && !kept.has(one) && choosing(names, effectName(one)).length > 0;
  };
  const tools = records
    .filter((one) => isNamed(one) && loopEffectOf(effectName(one))?.phase === "tool")
    .map(({ name }) => `${name.replace(/#events-.*/, "")}/`);
  return records.filter((one) => isNamed(one) || tools.some((tool) => one.name.startsWith(tool)));
}

/**
 * The records of each named loop up to its last step in which a tool has run, or up to the step that
 * is named. A tool that has failed counts, because it may have taken effect all the same.
 */
function keptSteps<T extends Named>(names: readonly string[], records: readonly T[]): T[] {
  const lastRun = new Map<string, number>();
  for (const part of records.flatMap(({ name }) => enclosingParts(name)))
    if (isToolResult(part)) lastRun.set(part.id, Math.max(part.step, lastRun.get(part.id) ?? 0));
  const loops = Map.groupBy(records, ({ name }) => partOf(name)?.id);
  return [...loops].flatMap(([id, own]) => {
    if (id === undefined) return [];
    const steps = choosing(names, effectName(own[0]!)).map(
      (name) => loopEffectOf(name)?.step ?? (lastRun.get(id) ?? 0) + 1,
    );
    const from = Math.min(...steps);
    if (steps.length === 0 || from === 1) return [];
    // Cut by the written order, because a summary has no step.
    const cut = own.findIndex(({ name }) => partOf(name)!.step >= from);
    return cut < 0 ? own : own.slice(0, cut);
  });
}

/** The records that one retry has found, and those of them that it has replaced. */
interface Retry<T> {
  readonly found: readonly T[];
  readonly replaced: readonly T[];
}

/**
 * Splits a task's records, in written order, into those that count and those of each retry.
 * `dropped` has the copies of results that count only if they are no failures.
 */
export function splitRecords<T extends Named>(records: readonly T[]) {
  let current: T[] = [];
  let dropped = new Set<T>();
  const retries: Retry<T>[] = [];
  for (const record of records) {
    if (record.name.startsWith(MARKER)) {
      const [, ...names] = record.name.slice(MARKER.length).split(" ").map(decodeURIComponent);
      const chosen = new Set(chosenBy(names, current));
      retries.push({ found: current, replaced: [...chosen] });
      current = current.filter((one) => !chosen.has(one));
      for (const one of [...chosen].filter(isRefusedSend)) {
        const name = one.name.replace(CHANGED, WAIVED);
        current = [...current.filter((other) => other.name !== name), { ...one, name }];
      }
      if (names.includes(DROP_FAILURES))
        dropped = new Set(current.filter(({ name }) => isAwaitedResult(name)));
    } else current.push(record);
  }
  return { current, retries, dropped };
}

/** Tells one execution how to run the effects whose earlier records are replaced. */
export class Reruns {
  readonly #retries: readonly Record<keyof Retry<unknown>, ReadonlyMap<string, EffectRecord>>[];
  /** The current results by the names of their records, from which a loop's calls are read. */
  readonly #results: Map<string, Pick<EffectRecord, "value">>;

  constructor(current: readonly EffectRecord[], retries: readonly Retry<EffectRecord>[]) {
    this.#retries = retries.map((one) => ({
      found: byName(one.found),
      replaced: byName(one.replaced),
    }));
    this.#results = byName(current);
  }

  /** Ends the subject and the idempotency key, or a service would repeat its old answer. */
  suffixOf(name: string, retries = this.#retries): string {
    const part = partOf(name);
    const { length } = retries.filter(
      ({ replaced }) => replaced.has(name) || (part && firstReplaced(part, replaced) !== undefined),
    );
    return length === 0 ? "" : `@retry-${length}`;
  }

  recorded(name: string, value: unknown): void {
    if (partOf(name)?.phase !== "model") return;
    const copy = structuredClone(value);
    this.#results.set(name, { value: () => copy });
  }

  /**
   * For a tool call that the model had also made before: its recorded result or approval. Without
   * one, it has the end of the earlier idempotency key, because the call may have had its effect.
   */
  repeated(name: string): { value: unknown } | { key: string } | undefined {
    const part = partOf(name);
    if (part?.phase !== "tool") return undefined;
    let key: string | undefined;
    for (const [at, { found, replaced }] of this.#retries.entries()) {
      const from = firstReplaced(part, replaced);
      if (from === undefined) continue;
      // The calls of the kept steps count too, because the model may make one of them once more.
      const loop = new LoopRecords(part.loop, { get: (step) => found.get(step + part.tail) });
      for (let step = from; step <= part.step; step++) {
        const turn = this.#results.get(`${part.loop}.${step}.model${part.tail}`)?.value();
        if (turn) loop.match(step, turn as LoopTurn);
      }
      const [value, record] = [loop.answer(part), loop.recordOf(part)];
      if (value !== undefined) return { value };
      if (record && part.suffix === "")
        key ??= record + part.tail + this.suffixOf(record + part.tail, this.#retries.slice(0, at));
    }
    return key === undefined ? undefined : { key };
  }
}

function byName(records: readonly EffectRecord[]): Map<string, EffectRecord> {
  return new Map(records.map((one) => [one.name, one]));
}

type Part = NonNullable<ReturnType<typeof partOf>>;

/** The step from which a retry has replaced a loop. Undefined if it has kept the step of `part`. */
function firstReplaced({ loop, step, tail }: Part, replaced: ReadonlyMap<string, unknown>) {
  const last = Number.isNaN(step) ? 1 : step; // a summary
  for (let one = 1; one <= last; one++) if (replaced.has(`${loop}.${one}.model${tail}`)) return one;
  return undefined;
}

function isToolResult({ phase, suffix }: Part): boolean {
  return phase === "tool" && !/\.(rule|approval)$/.test(suffix);
}

/** The effects of loops that a record is the result of, or was made within. */
function enclosingParts(name: string): Part[] {
  const group = /#events-\d+-\d+$/.exec(name)?.[0] ?? "";
  const outer = Array.from(name.matchAll(/\//g), ({ index }) => name.slice(0, index) + group);
  return [...outer, name].flatMap((one) => partOf(one) ?? []);
}

/** Reads the name of a loop's record. `id` tells the loop from others of the same name. */
export function partOf(name: string) {
  const [tail] = TAIL.exec(name)!;
  const own = name.slice(0, name.length - tail.length);
  const part = loopEffectOf(own);
  return part && !part.suffix.includes("/") ? { ...part, tail, id: part.loop + tail } : undefined;
}
