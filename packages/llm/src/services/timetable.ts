/**
 * The pure rules by which the processes of a fleet share a service's limit. Each request gets a
 * _place_, which is the time at which it is sent, and places are evenly spaced. Only the next few
 * seconds are booked. Postponed work is told when to return, and books its place then, so work
 * that dies, is canceled or returns late can neither waste the limit nor exceed it.
 */

/** A limit of `requests` in `perMs`. */
export interface Limit {
  readonly requests: number;
  readonly perMs: number;
}

/** One agent's share and backlog in a timetable. All times are in ms on the fleet's clock. */
interface Lane {
  /** The agent's requests so far use up its equal share of the limit until this time. */
  shareMs: number;
  /** The agent's postponed work returns until this time, at the pace of the limit. */
  backlogMs: number;
  /** A place that is too far off to wait for in place. It is kept for the agent's next call. */
  keptMs?: number | undefined;
}

export interface Timetable {
  /** The first place that is not booked. */
  freeMs: number;
  /** The time between two places at the last booking. */
  intervalMs?: number;
  readonly lanes: Map<string, Lane>;
}

/** A call that asks for a place. */
export interface Claim {
  /** The name of the agent that makes the call. */
  readonly lane: string;
  /** `returning` work was postponed before. A call that `stays` keeps asking while places are near. */
  readonly kind: keyof typeof BOOKS_AHEAD_MS;
  /** The longest wait in place. */
  readonly patienceMs: number;
  /** True if a refusal postpones the call's work, which then asks again at the time it was told. */
  readonly returns: boolean;
}

export interface Booking {
  /** At `atMs`, the call is to be sent, is to ask again, or its refused work is to return. */
  readonly kind: "place" | "ask-again" | "refused";
  readonly atMs: number;
}

export interface Moment {
  readonly nowMs: number;
  /** No place is earlier than this, as during a pause. */
  readonly fromMs: number;
  /** The time between two places. */
  readonly intervalMs: number;
}

/** How far ahead each kind of call books, whatever its agent's share. The later kinds go first. */
const BOOKS_AHEAD_MS = { new: 1_000, returning: 2_000, stays: 3_000 } as const;
/** Postponed work returns this long before its place, because it needs time to reach its call. */
const EARLY_MS = 500;
const MIN_TOLERANCE_MS = 50;
const MAX_TOLERANCE_MS = 1_000;

/** How late a request may be sent. Within one interval, any period has at most one request more. */
export function toleranceMs(intervalMs: number): number {
  return Math.min(Math.max(intervalMs, MIN_TOLERANCE_MS), MAX_TOLERANCE_MS);
}

/** Decides about each claim in order, and enters the bookings into `table`. */
export function book(table: Timetable, claims: readonly Claim[], moment: Moment): Booking[] {
  // The last process is leaving, and the next one must find the places that are booked.
  if (claims.length === 0 && moment.intervalMs === 0) return [];
  forgetPast(table, moment);
  return claims.map((claim) => bookOne(table, claim, moment));
}

function forgetPast(table: Timetable, { nowMs, fromMs, intervalMs }: Moment): void {
  if (intervalMs < (table.intervalMs ?? 0)) {
    // The limit was raised, so only the places of calls that wait in place still hold.
    table.freeMs = Math.min(table.freeMs, nowMs + BOOKS_AHEAD_MS.stays);
    table.lanes.clear();
  }
  table.intervalMs = intervalMs;
  // A place has gone unused, so whatever backlog was announced is not returning.
  if (table.freeMs + toleranceMs(intervalMs) < nowMs) table.lanes.clear();
  for (const [name, lane] of table.lanes) {
    const { shareMs, backlogMs, keptMs = Infinity } = lane;
    const isMissed = keptMs < fromMs;
    if (isMissed && table.freeMs === keptMs + intervalMs) table.freeMs = keptMs;
    if (table.freeMs === keptMs || keptMs + toleranceMs(intervalMs) < fromMs)
      lane.keptMs = undefined;
    if (Math.max(shareMs, backlogMs, lane.keptMs ?? 0) < nowMs) table.lanes.delete(name);
  }
  table.freeMs = Math.max(table.freeMs, fromMs);
}

function bookOne(table: Timetable, claim: Claim, { nowMs, fromMs, intervalMs }: Moment): Booking {
  const lane = table.lanes.get(claim.lane) ?? { shareMs: 0, backlogMs: 0 };
  table.lanes.set(claim.lane, lane);
  const { keptMs = Infinity } = lane;
  const latestMs = nowMs + claim.patienceMs;
  if (keptMs <= latestMs) {
    lane.keptMs = undefined;
    return { kind: "place", atMs: keptMs };
  }
  const placeMs = table.freeMs;
  const shareEndsMs = fromMs + BOOKS_AHEAD_MS.new;
  const hasRoom = lane.shareMs <= shareEndsMs || placeMs <= fromMs + BOOKS_AHEAD_MS[claim.kind];
  // New work overtakes its agent's backlog only to use a place that is free right now.
  const isBehind = claim.kind === "new" && lane.backlogMs > placeMs;
  const isDue = isBehind ? placeMs <= fromMs : hasRoom;
  if (isDue && (placeMs <= latestMs || lane.keptMs === undefined)) {
    table.freeMs += intervalMs;
    // Places beyond an agent's share were idle, so they do not count against it.
    const usedMs = Math.min(Math.max(lane.shareMs, fromMs), shareEndsMs);
    lane.shareMs = usedMs + intervalMs * table.lanes.size;
    if (placeMs <= latestMs) return { kind: "place", atMs: placeMs };
    lane.keptMs = placeMs;
    return { kind: "refused", atMs: placeMs - EARLY_MS };
  }
  if (claim.kind === "stays" && placeMs <= latestMs) {
    const dueMs = Math.min(lane.shareMs - BOOKS_AHEAD_MS.new, placeMs - BOOKS_AHEAD_MS.stays);
    return { kind: "ask-again", atMs: nowMs + dueMs - fromMs };
  }
  if (!claim.returns) return { kind: "refused", atMs: placeMs - EARLY_MS };
  // Each agent's backlog returns at the whole limit, so that it can use what the others leave.
  const returnMs = Math.max(lane.backlogMs, placeMs);
  lane.backlogMs = returnMs + intervalMs;
  return { kind: "refused", atMs: returnMs - EARLY_MS };
}
