export const HOUR_MS = 3_600_000;
const AGES = { s: 1_000, m: 60_000, h: HOUR_MS, d: 24 * HOUR_MS };
const SIZES = { bytes: 1, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40 };

/** Rounds in the largest unit that the value has at least three of. */
function inUnits(units: Record<string, number>, value: number, round = Math.floor) {
  const all = Object.entries(units);
  const [name, unit] = all.findLast(([, one]) => value >= 3 * one) ?? all[0]!;
  return [round(value / unit), name];
}

/** Formats an age as `plexus prune` takes it. It is at least a second. */
export function age(ms: number, round = Math.floor): `${number}s` {
  return inUnits(AGES, Math.max(ms, AGES.s), round).join("") as `${number}s`;
}

export function size(bytes: number): string {
  return inUnits(SIZES, bytes).join(" ");
}
