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
  readonly dedupeMs: number;
}

export interface SuggestedPrune {
  readonly command: string;
  /** The room that the prune frees, and its price. */
  readonly effect: string;
}

/** The bytes that a prune should free. */
export interface Goal {
  /** A prune frees this much if half of each stream is too little. */
  readonly wanted: number;
  /** A prune deletes data within its `dedupe` only if it cannot free this much otherwise. */
  readonly needed: number;
  /** A prune that frees no more is not worthwhile. */
  readonly least: number;
}

/** The age for the streams that share a flag, and what it frees. */
interface Cut {
  readonly flags: string;
  readonly sure: number;
  readonly unsure: number;
  readonly isWithinDedupe: boolean;
}

const WITHIN_DEDUPE =
  " Older data is too little, so it deletes data within its dedupe: an id or key that is sent again may then count as new.";

/**
 * Chooses ages that delete at least half of each stream's bytes. It does no I/O.
 * @param streams in the order in which they give up their `dedupe`
 */
export function suggestPrune(streams: readonly Prunable[], goal: Goal): SuggestedPrune | undefined {
  const filled = streams.filter(({ layers }) => layers.length > 0);
  const total = sumOf(filled, ({ layers }) => layers.at(-1)!.bytes);
  const share = Math.min(1, Math.max(0.5, goal.wanted / total));
  const groups = [...Map.groupBy(filled, (one) => one.flags("")).values()];
  const cuts = groups.map((group) => cutOf(group, share, group[0]!.dedupeMs));
  for (const [at, group] of groups.entries()) {
    if (sumOf(cuts, freedBy) > Math.max(goal.needed, goal.least)) break;
    const deeper = cutOf(group, share, 0);
    if (freedBy(deeper) - freedBy(cuts[at]!) > goal.least) cuts[at] = deeper;
  }
  if (sumOf(cuts, freedBy) <= goal.least) return undefined;

  const [sure, unsure] = [sumOf(cuts, (one) => one.sure), sumOf(cuts, (one) => one.unsure)];
  const amounts = [sure > 0 && `about ${size(sure)}`, unsure > 0 && `up to ${size(unsure)}`];
  const price = cuts.some((one) => one.isWithinDedupe) ? WITHIN_DEDUPE : "";
  const flags = cuts.filter((one) => freedBy(one) > 0).map((one) => one.flags);
  return {
    command: `plexus prune ${flags.join(" ")}`,
    effect: `The prune frees ${amounts.filter(Boolean).join(" plus ")}, and keeps unfinished work.${price}`,
  };
}

/** Chooses the age that deletes a share of the group's first stream, but none below `leastMs`. */
function cutOf(group: readonly Prunable[], share: number, leastMs: number): Cut {
  const { layers, flags, dedupeMs } = group[0]!;
  const last = layers.find(({ bytes }) => bytes >= share * layers.at(-1)!.bytes)!;
  const isCutShort = toMs(age(last.ageMs)) < leastMs;
  const chosen = isCutShort ? age(leastMs, Math.ceil) : age(last.ageMs);
  // Data that is younger than the shortest age, a second, has reached it when the command runs.
  const fromMs = isCutShort ? toMs(chosen) : Math.min(toMs(chosen), last.ageMs);
  const freed = (one: Prunable) => one.layers.findLast(({ ageMs }) => ageMs >= fromMs)?.bytes ?? 0;
  return {
    flags: flags(chosen),
    sure: sumOf(group, (one) => (one.isExact ? freed(one) : 0)),
    unsure: sumOf(group, (one) => (one.isExact ? 0 : freed(one))),
    isWithinDedupe: toMs(chosen) < dedupeMs,
  };
}

function freedBy({ sure, unsure }: Cut): number {
  return sure + unsure;
}

function sumOf<T>(all: readonly T[], of: (one: T) => number): number {
  return all.reduce((sum, one) => sum + of(one), 0);
}
