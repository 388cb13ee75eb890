// `plexus dlq retry --run` deletes no record. The task's host stores a marker among the effects,
// and the named records that precede it count as replaced. So every later execution, `why` and a
// replay can tell them from the records alone.
import {
  RECORDS,
  enclosingIds,
  isAwaitedResult,
  isEffectName,
  loopEffectOf,
  loopNames,
  loopRecordOf,
  readName,
  readPart,
  type EffectRecord,
} from "@plexus/core";
import { CHANGED_SENDS } from "../../runtime/sends/refused-send.ts";
import { LoopRecords, choosing, type LoopTurn } from "./loop-records.ts";

type Named = Pick<EffectRecord, "name" | "origin">;

/**
 * Precedes a loop's name in a marker, if the retry keeps the loop's first steps. A plain name
 * replaces the whole loop. No effect's name begins so.
 */
export const RESUME = "@";
/** The entry of a marker that drops the failures which the work has kept. */
export const DROP_FAILURES = "#failures";

/** True for the record of an execution that has refused a send whose content had changed. */
export function isRefusedSend({ name }: Named): boolean {
  return readPart(name).name === RECORDS.changed;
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
    return isEffectName(one.name) && !kept.has(one) && choosing(names, effectName(one)).length > 0;
  };
  const isTool = (one: T) => isNamed(one) && loopEffectOf(effectName(one))?.phase === "tool";
  const tools = new Set(records.filter(isTool).map(({ name }) => readPart(name).name));
  const isInTool = ({ name }: T) => enclosingIds(readPart(name).name).some((id) => tools.has(id));
  return records.filter((one) => isNamed(one) || isInTool(one));
}

/**
 * The records of each named loop up to its last step in which a tool has run, or up to the step that
 * is named. A tool that has failed counts, because it may have taken effect all the same.
 */
function keptSteps<T extends Named>(names: readonly string[], records: readonly T[]): T[] {
  const lastRun = new Map<string, number>();
  for (const part of records.flatMap(({ name }) => [...enclosingIds(name), name]).map(loopRecordOf))
    if (part?.phase === "tool" && part.gate === undefined)
      lastRun.set(part.id, Math.max(part.step, lastRun.get(part.id) ?? 0));
  const loops = Map.groupBy(records, ({ name }) => loopRecordOf(name)?.id);
  return [...loops].flatMap(([id, own]) => {
    if (id === undefined) return [];
    const steps = choosing(names, effectName(own[0]!)).map(
      (name) => loopEffectOf(name)?.step ?? (lastRun.get(id) ?? 0) + 1,
    );
    const from = Math.min(...steps);
    if (steps.length === 0 || from === 1) return [];
    // Cut by the written order, because a summary has no step.
    const cut = own.findIndex(({ name }) => loopRecordOf(name)!.step >= from);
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
    const marker = readName(record.name);
    if (marker.kind === "rerun") {
      const chosen = new Set(chosenBy(marker.entries, current));
      retries.push({ found: current, replaced: [...chosen] });
      current = current.filter((one) => !chosen.has(one));
      for (const one of [...chosen].filter(isRefusedSend)) {
        const name = RECORDS.waived + readPart(one.name).suffix;
        current = [...current.filter((other) => other.name !== name), { ...one, name }];
      }
      if (marker.entries.includes(DROP_FAILURES))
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
    const part = loopRecordOf(name);
    const { length } = retries.filter(
      ({ replaced }) => replaced.has(name) || (part && firstReplaced(part, replaced) !== undefined),
    );
    return length === 0 ? "" : `@retry-${length}`;
  }

  recorded(name: string, value: unknown): void {
    if (loopRecordOf(name)?.phase !== "model") return;
    const copy = structuredClone(value);
    this.#results.set(name, { value: () => copy });
  }

  /**
   * For a tool call that the model had also made before: its recorded result or approval. Without
   * one, it has the end of the earlier idempotency key, because the call may have had its effect.
   */
  repeated(name: string): { value: unknown } | { key: string } | undefined {
    const part = loopRecordOf(name);
    if (part?.phase !== "tool") return undefined;
    let key: string | undefined;
    for (const [at, { found, replaced }] of this.#retries.entries()) {
      const from = firstReplaced(part, replaced);
      if (from === undefined) continue;
      // The calls of the kept steps count too, because the model may make one of them once more.
      const loop = new LoopRecords(part.loop, { get: (step) => found.get(step + part.tail) });
      for (let step = from; step <= part.step; step++) {
        const turn = this.#results.get(loopNames(part.loop, part.tail).model(step))?.value();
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

type Part = NonNullable<ReturnType<typeof loopRecordOf>>;

/** The step from which a retry has replaced a loop. Undefined if it has kept the step of `part`. */
function firstReplaced({ loop, step, tail }: Part, replaced: ReadonlyMap<string, unknown>) {
  const last = Number.isNaN(step) ? 1 : step; // a summary
  for (let one = 1; one <= last; one++)
    if (replaced.has(loopNames(loop, tail).model(one))) return one;
  return undefined;
}
