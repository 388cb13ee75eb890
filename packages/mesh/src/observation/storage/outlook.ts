import { forecast, type Forecast, type Growth } from "./forecast.ts";

/** A stream on the broker's disk. */
export interface StoredStream extends Growth {
  readonly name: string;
  /** The age of the newest message. */
  readonly newestMs: number;
  /** Writes the flags with which `plexus prune` shortens the stream, if it can. */
  readonly flags?: ((age: string) => string) | undefined;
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
  /** The prune that frees about half of the largest streams. */
  readonly command?: string;
}

export const HOUR_MS = 3_600_000;
const SOON_MS = 7 * 24 * HOUR_MS;
export const FILLING = 0.75; // the thresholds of the alerts
const FULL = 0.95;
const NAMED = 3;
const MOST_PRUNED = 12;
const PRUNED_SHARE = 0.9;
const OF_CLUSTER =
  "A cluster cannot prune once it refuses writes: then first raise max_file_store on each broker, and restart it. ";
const AGES = { s: 1_000, m: 60_000, h: HOUR_MS, d: 24 * HOUR_MS };
const SIZES = { bytes: 1, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40 };

/**
 * Describes a store's use, its future and its remedy. It does no I/O.
 * @param ageMs the age of the mesh; in its first hour, a burst cannot be told from a rate
 */
export function outlookOf(store: Store, ageMs: number): StorageOutlook {
  const { title, setting, share } = store;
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
      ? "It is full or nearly so, and a full store stops all work."
      : `At ${rate} retention, it ${inWords(next)}.`,
    `Largest streams: ${largest.join(", ")}.`,
  ].join(" ");
  const flags = pruneFlags(streams, total);
  const command = `plexus prune ${flags}`;
  // Errors and alerts send people here for the command, also those who do not know the limit.
  if (share === 0 && flags && total > SIZES.MiB) return { state: "fine", detail, command };
  if (share < FILLING && !isSoon) return { state: "fine", detail };
  const state = share >= FULL ? "full" : "filling";
  if (flags === "")
    return { state, detail, advice: `Raise ${setting}. No prune shortens the largest streams.` };
  const stays = /--(results|dead-letters) /.test(flags)
    ? " An age for results or dead letters holds until a prune sets another."
    : "";
  const advice = `${store.losesLeaders ? OF_CLUSTER : ""}To mend it for good, raise ${setting}, or shorten the retention, such as the keep of topics. To free room now, prune the older half of the largest streams.${stays}`;
  return { state, detail, advice, command };
}

/** Gives the largest streams ages that lie within their data, because others would free nothing. */
function pruneFlags(largestFirst: readonly StoredStream[], total: number): string {
  const chosen = new Map<string, string>();
  let covered = 0;
  for (const { bytes, oldestMs, newestMs, keepMs, flags } of largestFirst) {
    if (covered >= PRUNED_SHARE * total || chosen.size === MOST_PRUNED) break;
    covered += bytes;
    const middleMs = (Math.min(oldestMs, keepMs) + Math.min(newestMs, keepMs)) / 2;
    if (flags && !chosen.has(flags(""))) chosen.set(flags(""), flags(age(middleMs)));
  }
  return [...chosen.values()].join(" ");
}

function inWords(next: Forecast): string {
  if (next.kind === "fills") return `will be full in about ${age(next.inMs)}`;
  if (next.kind === "levels") return `levels off at about ${size(next.bytes)}`;
  return `keeps growing, to about ${size(next.bytes)} in a year`;
}

/** Rounds down in the largest unit that the value has at least three of. */
function inUnits(units: Record<string, number>, value: number): [number, string] {
  const all = Object.entries(units);
  const [name, unit] = all.findLast(([, one]) => value >= 3 * one) ?? all[0]!;
  return [Math.floor(value / unit), name];
}

const age = (ms: number): string => inUnits(AGES, Math.max(ms, AGES.s)).join("");
const size = (bytes: number): string => inUnits(SIZES, bytes).join(" ");
