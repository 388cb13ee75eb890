import { toMs } from "@plexus/core";
import { age, size } from "./units.ts";

/** A message's age, and the bytes of its stream up to and including it. */
export interface Layer {
  readonly ageMs: number;
  readonly bytes: number;
}

/** A stream that `plexus prune` can shorten. */
export interface Prunable {
  /** Writes the flags for an age. Streams with the same flags get the same age. */
  readonly flags: (age: string) => string;
  /** The messages that no subscriber needs, oldest first. */
  readonly layers: readonly Layer[];
  /** False if the prune may keep some of the layers, for work that is open. */
  readonly isExact: boolean;
  /** The stream's `dedupe`. A restarted broker forgets the ids of deleted messages. */
  readonly leastMs: number;
  /** The present age, if the prune's age takes its place for good. */
  readonly replacesMs?: number | undefined;
}

export interface SuggestedPrune {
  readonly command: string;
  /** Set if the data is too young, so that the command frees room only later. */
  readonly isEarly?: true;
  /** The room that the prune frees and the ages that stay, or else when a prune will help. */
  readonly effect: string;
}

/**
 * Chooses ages that delete at least half of each stream's bytes. It does no I/O.
 * @param wanted the bytes to free, if half is too little
 * @param least the bytes that make a prune worthwhile
 */
export function suggestPrune(
  largestFirst: readonly Prunable[],
  wanted: number,
  least = 0,
): SuggestedPrune | undefined {
  const streams = largestFirst.filter(({ layers }) => layers.length > 0);
  if (streams.length === 0) return undefined;
  const total = streams.reduce((sum, { layers }) => sum + layers.at(-1)!.bytes, 0);
  const share = Math.min(1, Math.max(0.5, wanted / total));
  const freed = { sure: 0, unsure: 0, later: 0, waitMs: 0 };
  const flags: string[] = [];
  const laterFlags: string[] = [];
  let stays = "No age stays shortened afterwards.";
  for (const group of Map.groupBy(streams, (one) => one.flags("")).values()) {
    const { layers, leastMs, replacesMs } = group[0]!;
    const last = layers.find(({ bytes }) => bytes >= share * layers.at(-1)!.bytes)!;
    const chosen = toMs(age(last.ageMs)) < leastMs ? age(leastMs, Math.ceil) : age(last.ageMs);
    if (last.ageMs < toMs(chosen)) {
      freed.later += last.bytes - bytesFrom(group[0]!, toMs(chosen));
      if (replacesMs === undefined) laterFlags.push(group[0]!.flags(chosen));
      freed.waitMs = Math.max(freed.waitMs, toMs(chosen) - last.ageMs);
    }
    const now = group.reduce((sum, one) => sum + bytesFrom(one, toMs(chosen)), 0);
    // An age that stays has a price, so it must be worthwhile by itself.
    if (now <= (replacesMs === undefined ? 0 : least)) continue;
    flags.push(group[0]!.flags(chosen));
    for (const one of group) freed[one.isExact ? "sure" : "unsure"] += bytesFrom(one, toMs(chosen));
    if (replacesMs !== undefined)
      stays = `The age of results, and so of the keys of tasks, stays ${chosen} afterwards${wayBack(replacesMs)}.`;
  }
  const { sure, unsure, later, waitMs } = freed;
  const wait = age(waitMs, Math.ceil);
  if (sure + unsure <= least) {
    const effect = `No safe prune frees room now, because the data is within its dedupe. Wait ${wait}: then this one frees up to ${size(later)}, and keeps unfinished work.`;
    const command = `plexus prune ${laterFlags.join(" ")}`;
    return laterFlags.length > 0 && later > least ? { command, effect, isEarly: true } : undefined;
  }
  const amounts = [sure > 0 && `about ${size(sure)}`, unsure > 0 && `up to ${size(unsure)}`];
  const now = amounts.filter(Boolean).join(" plus ");
  const young =
    later > 0
      ? ` Data within its dedupe stays, so ask again in ${wait} for ${size(later)} more.`
      : "";
  const effect = `The prune frees ${now} now, and keeps unfinished work.${young} ${stays}`;
  return { command: `plexus prune ${flags.join(" ")}`, effect };
}

/** The bytes of the messages that have at least this age. */
function bytesFrom({ layers }: Prunable, leastMs: number): number {
  return layers.findLast(({ ageMs }) => ageMs >= leastMs)?.bytes ?? 0;
}

function wayBack(keepMs: number): string {
  return keepMs < Infinity
    ? `, until you set it back with --results ${age(keepMs, Math.ceil)}`
    : "";
}
