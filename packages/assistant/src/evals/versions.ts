import { assistantContract, conversationAt, isMeshError, isHandoffLock } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { entriesBackwards, type StoredLog } from "../client/backwards.ts";
import {
  TurnsBackwards,
  figuresByVersion,
  type JudgedTurn,
  type VersionFigures,
} from "./version-tally.ts";

/** Selects the turns to compare. */
export interface VersionsOptions {
  /** Turns count if they have ended at this time or later, in ms since the epoch. */
  readonly since: number;
  readonly tenant?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** The versions of an assistant, with the size of the sample. */
export interface VersionComparison {
  readonly versions: readonly VersionFigures[];
  /** The number of conversations that have a turn in the figures. */
  readonly conversations: number;
  /** True if a limit was reached, so that older turns of the period are missing. */
  readonly isSample: boolean;
}

/** These bound the time and the memory of a comparison, however many conversations are stored. */
const LIMITS = { writes: 20_000, conversations: 1_000, entriesEach: 1_000, ms: 10_000 };
const AT_ONCE = 8;

/** Reads the most recently used conversations of an assistant, and adds up their turns by version. It needs no host. */
export async function compareVersions(
  mesh: Mesh,
  assistant: string,
  { since, tenant, signal }: VersionsOptions,
  limits = LIMITS,
): Promise<VersionComparison> {
  const store = mesh.threads(assistantContract(assistant));
  const { threads, cutAt = -Infinity } = await store.recent(limits.writes, signal);
  const wanted = threads.filter(
    ({ thread, at }) =>
      at >= since &&
      !isHandoffLock(thread) &&
      (tenant === undefined || conversationAt(thread).tenant === tenant),
  );
  const deadline = performance.now() + limits.ms;
  const found: JudgedTurn[][] = [];
  let [next, isSample] = [0, cutAt >= since];
  const mayGoOn = (entries: number): boolean => {
    signal?.throwIfAborted();
    const isWithin = entries < limits.entriesEach && performance.now() < deadline;
    isSample ||= !isWithin;
    return isWithin;
  };
  const work = async (): Promise<void> => {
    while (next < Math.min(wanted.length, limits.conversations) && mayGoOn(0)) {
      const turns = await turnsOf({ store, thread: wanted[next++]!.thread }, since, mayGoOn);
      if (turns.length > 0) found.push(turns);
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, work));
  return {
    versions: figuresByVersion(found),
    conversations: found.length,
    isSample: isSample || next < wanted.length,
  };
}

/** Reads a conversation's turns. Turns that an edit has abandoned count too, because they were paid for and the user has seen them. */
async function turnsOf(
  log: StoredLog,
  since: number,
  mayGoOn: (entries: number) => boolean,
): Promise<JudgedTurn[]> {
  const collected = new TurnsBackwards(since);
  let entries = 0;
  try {
    for await (const { event, at } of entriesBackwards(log, 0, Infinity))
      if (!mayGoOn(entries++) || !collected.take(event, at)) break;
  } catch (error) {
    if (isMeshError(error, "FORGOTTEN")) return [];
    throw error;
  }
  return collected.turns;
}
