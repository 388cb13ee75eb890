/** How much a stream holds, and how that changes. */
export interface Growth {
  readonly bytes: number;
  readonly bytesPerMs: number;
  /** The age of the oldest message. */
  readonly oldestMs: number;
  /** The age and the size from which the stream deletes old messages. Infinity if it has none. */
  readonly keepMs: number;
  readonly maxBytes: number;
}

export type Forecast =
  | { readonly kind: "fills"; readonly inMs: number }
  | { readonly kind: "levels"; readonly bytes: number }
  /** The streams still grow after a year, and then hold `bytes`. */
  | { readonly kind: "grows"; readonly bytes: number };

const YEAR_MS = 365 * 86_400_000;
const STEP = 1.02; // the precision of the time
const LEVEL = 1.05; // less growth than this in the second year counts as none

/** Says when streams that keep their rates and their retention will hold `limit` bytes together. */
export function forecast(streams: readonly Growth[], limit: number): Forecast {
  const totalIn = (ms: number) => streams.reduce((sum, one) => sum + sizeIn(one, ms), 0);
  // The total may pass the limit and fall again, so a bisection could miss the first crossing.
  for (let inMs = 1_000; inMs < YEAR_MS; inMs *= STEP)
    if (totalIn(inMs) >= limit) return { kind: "fills", inMs };
  const bytes = totalIn(YEAR_MS);
  return { kind: totalIn(2 * YEAR_MS) > LEVEL * bytes ? "grows" : "levels", bytes };
}

/** Today's messages expire evenly, from when the oldest reaches its age. */
function sizeIn({ bytes, bytesPerMs, oldestMs, keepMs, maxBytes }: Growth, ms: number): number {
  const left = Math.min(1, Math.max(0, keepMs - ms) / Math.max(1, Math.min(oldestMs, keepMs)));
  return Math.min(maxBytes, left * bytes + bytesPerMs * Math.min(ms, keepMs));
}
