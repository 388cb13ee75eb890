import { basename } from "node:path";
import {
  isChosen,
  listRecordings,
  readRecording,
  recordingOf,
  type Recording,
  type RecordingFilter,
} from "@plexus/assistant";
import { isMeshError } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { assertFile, linesOf, readTextFile } from "../arguments/read-text.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import type { ReplayOptions } from "./options.ts";

/** The recorded conversations that a replay has selected. Only one is in memory at a time. */
export interface Source {
  readonly count: number;
  read(): AsyncIterable<Recording>;
}

/** Size limit of one line of an input file. It is large because a line holds a whole conversation with its files. */
const MAX_LINE_BYTES = 256 * 1024 * 1024;

/** The stored conversations that match the options. */
export async function storedSource(
  mesh: Mesh,
  assistant: string,
  options: ReplayOptions,
  signal: AbortSignal,
): Promise<Source> {
  const filter = { ...filterOf(options), signal };
  const chosen = await listRecordings(mesh, assistant, filter, options.limit);
  return {
    count: chosen.length,
    async *read() {
      for (const conversation of chosen) {
        const recording = await readRecording(mesh, assistant, conversation);
        if (recording) yield recording;
      }
    },
  };
}

/** The conversations in files that match the options. It reads the files once at the start, so that a bad line costs nothing. */
export async function fileSource(assistant: string, options: ReplayOptions): Promise<Source> {
  const { from = [], limit = Infinity } = options;
  async function* read(): AsyncGenerator<Recording, void> {
    let left = limit;
    for (const path of from) {
      for await (const [place, parse] of valuesIn(path)) {
        const recording = inFile(`${path}:${place}`, () => {
          const one = recordingOf(parse(), assistant, `${basename(path)}:${place}`);
          return isChosen(one, filterOf(options)) ? one : undefined;
        });
        if (recording) yield recording;
        if (recording && --left === 0) return;
      }
    }
  }
  let count = 0;
  for await (const _ of read()) count++;
  return { count, read };
}

/** A `.json` file has one conversation or a list of them. Any other file has one in each line. */
async function* valuesIn(path: string): AsyncGenerator<[number, () => unknown], void> {
  await assertFile(path);
  if (path.endsWith(".json")) {
    const text = await readTextFile(path);
    const all = inFile(path, (): unknown => JSON.parse(text));
    const isList = Array.isArray(all) && !("role" in Object(all[0]));
    for (const [at, one] of (isList ? (all as unknown[]) : [all]).entries())
      yield [at + 1, () => one];
    return;
  }
  let number = 0;
  for await (const line of linesOf(path, MAX_LINE_BYTES)) {
    number++;
    if (line.trim() !== "") yield [number, (): unknown => JSON.parse(line)];
  }
}

function inFile<T>(place: string, read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (!isMeshError(error) && !(error instanceof SyntaxError)) throw error;
    throw new UsageError(`${place}: ${error.message}`, { cause: error });
  }
}

function filterOf({ since, until, tenant, outcome, feedback }: ReplayOptions): RecordingFilter {
  return { since, until, tenant, outcome, feedback };
}
