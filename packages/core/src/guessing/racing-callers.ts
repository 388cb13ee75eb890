import { getOrInsert } from "../base/objects.ts";
import { handlerFrames } from "./execution/branch.ts";
import { sourceOf } from "./execution/linked-frames.ts";

const RACE = /(?:\bawait\s+)?\bPromise\.(?:race|any)\b/g;

type Position = readonly [line: number, column: number];

/** The positions of the races in each script that a stack trace has named. */
const races = new Map<string, readonly Position[]>();

/** Whether one of the application's functions that lead to the running code has come to a `Promise.race` or `Promise.any` in its text. */
export function hasRacingCaller(): boolean {
  return handlerFrames().some((frame) => {
    const script = frame.getFileName()!;
    const start = [frame.getEnclosingLineNumber()!, frame.getEnclosingColumnNumber()!] as const;
    const here = [frame.getLineNumber()!, frame.getColumnNumber()!] as const;
    const all = getOrInsert(races, script, () => racesIn(script));
    return all.some((race) => isInOrder(start, race) && isInOrder(race, here));
  });
}

const isInOrder = (a: Position, b: Position): boolean => (a[0] - b[0] || a[1] - b[1]) <= 0;

function racesIn(script: string): Position[] {
  return sourceOf(script)
    .split("\n")
    .flatMap((text, line) =>
      Array.from(text.matchAll(RACE), ({ index }): Position => [line + 1, index + 1]),
    );
}
