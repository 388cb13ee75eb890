// `plexus dlq retry --run` deletes no record. The task's host stores a marker among the effects,
// and the named records that precede it count as replaced. So every later execution, `why` and a
// replay can tell them from the records alone.
import { FOLLOW_UP, type EffectRecord } from "@plexus/core";
import { LoopRecords, choosing, loopEffectOf, type LoopTurn } from "./loop-records.ts";

type Named = Pick<EffectRecord, "name" | "origin">;

const MARKER = `${FOLLOW_UP}rerun `;
/** Ends a record's name: the hash of its key's ids, and the part of a group. */
const TAIL = /(@[\w-]{16})?(#events-\d+-\d+)?$/;

/** The name of a retry's marker. It is also the value of a header, so it is ASCII. */
export function markerOf(retry: string, names: readonly string[]): string {
  return MARKER + [retry, ...names].map((one) => encodeURIComponent(one.toWellFormed())).join(" ");
}

export function effectName({ name, origin }: Named): string {
  return origin?.name ?? name;
}

/** The records that `--run` with these names replaces. A tool's own effects go with its result. */
export function chosenBy<T extends Named>(names: readonly string[], records: readonly T[]): T[] {
  const isNamed = (one: T) =>
    /^[^#@]/.test(one.name) && choosing(names, effectName(one)).length > 0;
  const tools = records
    .filter((one) => isNamed(one) && loopEffectOf(effectName(one))?.phase === "tool")
    .map(({ name }) => `${name.replace(/#events-.*/, "")}/`);
  return records.filter((one) => isNamed(one) || tools.some((tool) => one.name.startsWith(tool)));
}

/** Splits a task's records, in written order, into those that count and those of each retry. */
export function splitRecords<T extends Named>(records: readonly T[]) {
  let current: T[] = [];
  const replaced: T[][] = [];
  for (const record of records) {
    if (record.name.startsWith(MARKER)) {
      const [, ...names] = record.name.slice(MARKER.length).split(" ").map(decodeURIComponent);
      const chosen = new Set(chosenBy(names, current));
      replaced.push([...chosen]);
      current = current.filter((one) => !chosen.has(one));
    } else current.push(record);
  }
  return { current, replaced };
}

/** Tells one execution how to run the effects whose earlier records are replaced. */
export class Reruns {
  readonly #replaced: readonly ReadonlyMap<string, EffectRecord>[];
  /** The current results by the names of their records, from which a loop's calls are read. */
  readonly #results: Map<string, Pick<EffectRecord, "value">>;

  constructor(current: readonly EffectRecord[], replaced: readonly EffectRecord[][]) {
    this.#replaced = replaced.map(byName);
    this.#results = byName(current);
  }

  /** Ends the subject and the idempotency key, or a service would repeat its old answer. */
  suffixOf(name: string): string {
    return suffix(this.#earlier(name).length);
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
    for (const [retries, records] of this.#earlier(name).entries()) {
      const get = (step: string) => records.get(step + part.tail);
      const loop = new LoopRecords(part.loop, { get });
      for (let step = 1; step <= part.step; step++) {
        const turn = this.#results.get(`${part.loop}.${step}.model${part.tail}`)?.value();
        if (turn) loop.match(step, turn as LoopTurn);
      }
      const [value, record] = [loop.answer(part), loop.recordOf(part)];
      if (value !== undefined) return { value };
      if (record && part.suffix === "") key ??= record + part.tail + suffix(retries);
    }
    return key === undefined ? undefined : { key };
  }

  /** The records of each retry that has replaced this effect, or the loop that it is a step of. */
  #earlier(name: string) {
    const part = partOf(name);
    const first = part && `${part.loop}.1.model${part.tail}`;
    const ofLoop = this.#replaced.filter((records) => first && records.has(first));
    return ofLoop.length > 0 ? ofLoop : this.#replaced.filter((records) => records.has(name));
  }
}

function byName(records: readonly EffectRecord[]): Map<string, EffectRecord> {
  return new Map(records.map((one) => [one.name, one]));
}

function suffix(retries: number): string {
  return retries === 0 ? "" : `@retry-${retries}`;
}

function partOf(name: string) {
  const [tail] = TAIL.exec(name)!;
  const own = name.slice(0, name.length - tail.length);
  const part = loopEffectOf(own);
  return part && !part.suffix.includes("/") ? { ...part, tail } : undefined;
}
