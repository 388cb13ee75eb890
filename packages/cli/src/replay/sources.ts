import { basename } from "node:path";
import {
  isChosen,
  listRecordings,
  readRecording,
  recordingOf,
  withModelOutputs,
  type Recording,
  type RecordingFilter,
} from "@plexus/assistant";
import { conversationThread, isMeshError } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { assertFile, linesOf, readTextFile } from "../arguments/read-text.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { note } from "../terminal/output.ts";
import type { ReplayOptions } from "./options.ts";
import { workingCopy } from "./working-copy.ts";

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
  const { from = [], limit = Infinity, speaker = assistant, context, save, skipInvalid } = options;
  // The replay reports a definition that cannot be loaded, after the faults of the files.
  const copy = save ? undefined : await workingCopy(speaker, options).catch(() => undefined);
  const warnings = new Set<string>();
  const log = { info: () => undefined, warn: (_: object, text: string) => void warnings.add(text) };

  async function recordingAt(place: string, parse: () => unknown): Promise<Recording | undefined> {
    try {
      const one = recordingOf(parse(), assistant, basename(place));
      // Only entries without a time have come from a list of messages.
      if (copy === undefined || one.entries[0]?.at !== 0) return one;
      const thread = conversationThread(one.conversation);
      const site = { ...copy, home: assistant, thread, context, log };
      const events = await withModelOutputs(
        site,
        one.entries.map(({ event }) => event),
      );
      return {
        ...one,
        entries: one.entries.map(({ position, at }, index) => ({
          event: events[index]!,
          position,
          at,
        })),
      };
    } catch (error) {
      const { message } = faultAt(place, error);
      if (!skipInvalid)
        throw new UsageError(`${message}\nTo go on without it, add --skip-invalid.`);
      warnings.add(`Skipped ${message}`);
      return undefined;
    }
  }

  async function* read(): AsyncGenerator<Recording, void> {
    let left = limit;
    for (const path of from) {
      for await (const [number, parse] of valuesIn(path)) {
        const place = `${path}:${number}`;
        const recording = await recordingAt(place, parse);
        if (!recording || !inFile(place, () => isChosen(recording, filterOf(options)))) continue;
        yield recording;
        if (--left === 0) return;
      }
    }
  }
  let count = 0;
  for await (const _ of read()) count++;
  for (const text of warnings) note(text);
  if (count === 0 && skipInvalid && warnings.size > 0)
    throw new UsageError("No conversation is left.");
  return { count, read };
}

/** A file has one conversation in each line, or is one JSON document with a conversation or a list of them. */
async function* valuesIn(path: string): AsyncGenerator<[number, () => unknown], void> {
  await assertFile(path);
  if (await isDocument(path)) {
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
    if (line.trim() !== "") yield [number, (): unknown => JSON.parse(line.trim())];
  }
}

/** The first two lines tell an indented document from JSON lines. Otherwise the file's extension decides. */
async function isDocument(path: string): Promise<boolean> {
  const lines: string[] = [];
  for await (const line of linesOf(path, MAX_LINE_BYTES))
    if (line.trim() !== "" && lines.push(line.trim()) === 2) break;
  const [first = "", second = ""] = lines;
  if (first === "[" || (first === "{" && second.startsWith('"'))) return true;
  return /\.json$/i.test(path) && !(/[\]}]/.test(first.slice(-1)) && /^[[{]/.test(second));
}

function inFile<T>(place: string, read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw faultAt(place, error);
  }
}

/** Names the place of a fault in a file. Any other error is thrown as it is. */
function faultAt(place: string, error: unknown): UsageError {
  if (!isMeshError(error) && !(error instanceof SyntaxError)) throw error;
  return new UsageError(`${place}: ${error.message}`, { cause: error });
}

function filterOf({ since, until, tenant, outcome, feedback }: ReplayOptions): RecordingFilter {
  return { since, until, tenant, outcome, feedback };
}
