const given = process.env["PLEXUS_TEST_TIME_SCALE"] ?? "1";
const SCALE = Number(given);
if (!Number.isFinite(SCALE) || SCALE <= 0)
  throw new Error(`PLEXUS_TEST_TIME_SCALE must be a number above 0, and is "${given}".`);

/**
 * A time in milliseconds, multiplied by `PLEXUS_TEST_TIME_SCALE`. A test of a broker passes its leases and `ackWait`s
 * through this, and also the sleeps and bounds that depend on them.
 */
export function scaled(ms: number): number {
  return Math.round(ms * SCALE);
}
