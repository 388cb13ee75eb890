import { forecast, type Forecast, type Growth } from "./forecast.ts";
import type { SuggestedPrune } from "./suggested-prune.ts";
import { HOUR_MS, age, size } from "./units.ts";

/** A stream on the broker's disk. */
export interface StoredStream extends Growth {
  readonly name: string;
}

/** Streams that share a limit: all of a broker or an account, or one that has a size. */
export interface Store {
  readonly title: string;
  /** The setting that raises the limit. */
  readonly setting: string;
  readonly streams: readonly StoredStream[];
  /** The used fraction of the limit, or 0 if the limit is unknown. */
  readonly share: number;
  /** True for the limit of a cluster's brokers, at which nats-server gives up leading streams. */
  readonly losesLeaders?: boolean;
}

/** The report on a store, for `plexus doctor` and the console. */
export interface StorageOutlook {
  readonly state: "fine" | "filling" | "full";
  readonly detail: string;
  /** Present unless the store is fine. */
  readonly advice?: string;
  /** A prune that frees half of the largest streams or more, and keeps unfinished work. */
  readonly command?: string;
  /** The room that the command frees, and its price. `advice` includes it. */
  readonly effect?: string;
}

/** The prune that is suggested for a store. */
export interface PruneAdvice {
  readonly prune: SuggestedPrune | undefined;
  /** Says why some of the largest streams stay as they are. */
  readonly kept: readonly string[];
}

const SOON_MS = 7 * 24 * HOUR_MS;
export const FILLING = 0.75; // the thresholds of the alerts
const FULL = 0.95;
const NAMED = 3;
const NO_PRUNE = "No prune shortens the largest streams.";
const OF_CLUSTER =
  "A cluster cannot prune once it refuses writes: then first raise max_file_store on each broker, and restart it. ";

/**
 * Describes a store's use and its future. It does no I/O.
 * @param ageMs the age of the mesh; in its first hour, a burst cannot be told from a rate
 */
export function outlookOf(store: Store, ageMs: number): StorageOutlook {
  const { title, share } = store;
  const streams = store.streams
    .filter(({ bytes }) => bytes > 0)
    .toSorted((a, b) => b.bytes - a.bytes);
  if (streams.length === 0) return { state: "fine", detail: `${title} holds nothing yet.` };
  const total = streams.reduce((sum, { bytes }) => sum + bytes, 0);
  const next = forecast(streams, total / share);
  const isYoung = ageMs < HOUR_MS;
  const isSoon = !isYoung && next.kind === "fills" && next.inMs < SOON_MS;
  const rate = isYoung ? `the rate of its first ${age(ageMs)} and today's` : "today's rate and";
  const largest = streams.slice(0, NAMED).map(({ name, bytes }) => `${name} ${size(bytes)}`);
  const detail = [
    share > 0
      ? `${title} holds ${size(total)}, ${Math.min(100, Math.round(100 * share))} % of its room.`
      : `${title} holds ${size(total)}, and its limit is unknown: set PLEXUS_MAX_FILE_STORE.`,
    share >= FULL
      ? "It is full or nearly so, and the work that writes to it then waits."
      : `At ${rate} retention, it ${inWords(next)}.`,
    `Largest streams: ${largest.join(", ")}.`,
  ].join(" ");
  if (share < FILLING && !isSoon) return { state: "fine", detail };
  return { state: share >= FULL ? "full" : "filling", detail };
}

/** Adds the remedy to a store's outlook. */
export function withAdvice(
  outlook: StorageOutlook,
  { setting, losesLeaders }: Store,
  { prune, kept }: PruneAdvice,
): StorageOutlook {
  const offer = prune && { command: prune.command, effect: prune.effect };
  if (outlook.state === "fine") return { ...outlook, ...offer };
  const lasting = `${losesLeaders ? OF_CLUSTER : ""}To mend it for good, raise ${setting}, or shorten the retention, such as the keep of topics.`;
  const lead = prune ? lasting : `Raise ${setting}.`;
  const sentences = prune ? [lead, ...kept, prune.effect] : [lead, NO_PRUNE, ...kept];
  return { ...outlook, advice: sentences.join(" "), ...offer };
}

function inWords(next: Forecast): string {
  if (next.kind === "fills") return `will be full in about ${age(next.inMs)}`;
  if (next.kind === "levels") return `levels off at about ${size(next.bytes)}`;
  return `keeps growing, to about ${size(next.bytes)} in a year`;
}
