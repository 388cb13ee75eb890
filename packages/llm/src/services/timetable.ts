/**
 * The pure rules by which the processes of a fleet share a service's limit. Each request gets a
 * _place_, which is the time at which it is sent, and places are evenly spaced.
 *
 * Only the next few places are booked. Postponed work holds no place, but a _turn_: an estimate of
 * when it is due, from which on it comes before other work. Until then it checks now and then, and
 * takes any place that would go unused. So a cancellation, a raised limit and a lifted pause need
 * no rules of their own: each leaves places free, and the work that still waits finds them.
 */

/** A limit of `requests` in `perMs`. */
export interface Limit {
  readonly requests: number;
  readonly perMs: number;
}

/** The share and backlog of one tenant of an agent. All times are in ms on the fleet's clock. */
interface Lane {
  /** The lane's requests so far use up its share of the limit until this time. */
  shareMs: number;
  /** The lane's turns are given out until this time. */
  backlogMs: number;
  /** A next place that is too far off to wait for in place. It is kept for the lane's next call. */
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
  /** See {@link laneName}. */
  readonly lane: string;
  /** `returning` work was postponed before. A call that `stays` keeps asking while places are near. */
  readonly kind: keyof typeof BOOKS_AHEAD_MS;
  /** The longest wait in place. */
  readonly patienceMs: number;
  /** True if a refusal postpones the call's work, which then gets a turn. */
  readonly returns: boolean;
  /** The turn that the work has. */
  readonly turnMs?: number | undefined;
  /** True if the work only checks whether its handler may run. It then takes no place. */
  readonly isCheck?: boolean;
}

export interface Booking {
  /** At `atMs`, the call is to be sent, is to ask again, or its refused work is due. */
  readonly kind: "place" | "ask-again" | "refused";
  readonly atMs: number;
}

export interface Moment {
  readonly nowMs: number;
  /** No place is earlier than this, as during a pause. */
  readonly fromMs: number;
  readonly isPaused?: boolean;
  /** The time between two places. */
  readonly intervalMs: number;
  /** Work that has passed its check in this process will book the places before this time. */
  readonly expectedMs?: number;
}

/** The longest wait in place, for work that can be postponed and for a call that stays. */
export const PATIENCE_MS = { postponed: 5_000, stays: 10_000 };
/** How far ahead each kind of call books, whatever its lane's share. The later kinds go first. */
const BOOKS_AHEAD_MS = { new: 1_000, returning: 2_000, stays: 3_000 } as const;
/** Work is due this long before its place, because it needs time to reach its call. */
const EARLY_MS = 750;
/** A place that is still free this long before its time would go unused, so any work may take it. */
const UNUSED_MS = 250;
/** Every write carries all lanes. Further tenants share the lane of their agent. */
const MAX_LANES = 128;
const MIN_TOLERANCE_MS = 50;
const MAX_TOLERANCE_MS = 1_000;
/** The share of a limit that is given up at most, to leave room for late requests. */
const MAX_MARGIN = 0.02;
/** The time between the checks of waiting work. */
export const CHECK_MS = { least: 10_000, most: 45_000 };
/** A check costs a requeue, so work checks less often for each place that is ahead of it. */
const CHECK_MS_PER_PLACE = { near: 150, far: 5 };

/** Names a lane. The name of an agent has no space. */
export function laneName(agent: string, tenant: string | undefined): string {
  return tenant === undefined ? agent : `${agent} ${tenant}`;
}

function agentOf(lane: string): string {
  return lane.split(" ", 1)[0]!;
}

/**
 * The time between two places. A request is sent a little after its place, and would then share a
 * period with one too many, so the places of a period are spread over that much more time.
 */
export function intervalOf(limit: Limit | undefined): number {
  if (limit === undefined) return 0;
  const { requests, perMs } = limit;
  return (perMs + Math.min(toleranceMs(perMs / requests), perMs * MAX_MARGIN)) / requests;
}

/** How late a request may be sent. */
export function toleranceMs(intervalMs: number): number {
  return Math.min(Math.max(intervalMs, MIN_TOLERANCE_MS), MAX_TOLERANCE_MS);
}

/** The longest time until work checks again, from the waits for the first free place and its turn. */
export function checkPeriodMs(soonestMs: number, turnMs: number, intervalMs: number): number {
  const ahead = (turnMs - soonestMs) / intervalMs;
  const nearMs = Math.max(
    CHECK_MS.least,
    soonestMs + 3 * intervalMs,
    ahead * CHECK_MS_PER_PLACE.near,
  );
  return Math.max(Math.min(nearMs, CHECK_MS.most), ahead * CHECK_MS_PER_PLACE.far);
}

/** Decides about each claim in order, and enters the bookings into `table`. */
export function book(table: Timetable, claims: readonly Claim[], moment: Moment): Booking[] {
  // The last process is leaving, and the next one must find the places that are booked.
  if (claims.length === 0 && moment.intervalMs === 0) return [];
  forgetPast(table, moment);
  return claims.map((claim) => bookOne(table, claim, moment));
}

function forgetPast(table: Timetable, { nowMs, fromMs, isPaused, intervalMs }: Moment): void {
  const { intervalMs: earlierMs = 0 } = table;
  if (intervalMs < earlierMs) {
    // The limit was raised, so only the places of calls that wait in place still hold.
    const heldUntilMs = nowMs + PATIENCE_MS.stays;
    const kept = [...table.lanes.values()].filter(({ keptMs = 0 }) => keptMs > heldUntilMs);
    const lastMs = table.freeMs - earlierMs * (1 + kept.length);
    table.freeMs = Math.min(lastMs, heldUntilMs) + intervalMs;
    table.lanes.clear();
  }
  table.intervalMs = intervalMs;
  // A place has gone unused, so the turns are wrong. Work that still waits gets earlier ones.
  if (!isPaused && table.freeMs + toleranceMs(intervalMs) < nowMs) table.lanes.clear();
  for (const [name, lane] of table.lanes) {
    const { shareMs, backlogMs, keptMs = Infinity } = lane;
    const isMissed = keptMs < fromMs;
    if (isMissed && table.freeMs === keptMs + intervalMs) table.freeMs = keptMs;
    if (table.freeMs === keptMs || keptMs + toleranceMs(intervalMs) < fromMs)
      lane.keptMs = undefined;
    if (Math.max(shareMs, backlogMs, lane.keptMs ?? 0) < nowMs) table.lanes.delete(name);
  }
  // A pause is not entered, because an operator may lift it.
  table.freeMs = Math.max(table.freeMs, nowMs);
}

function bookOne(table: Timetable, claim: Claim, moment: Moment): Booking {
  const { nowMs, fromMs, intervalMs } = moment;
  const hasOwnLane = table.lanes.has(claim.lane) || table.lanes.size < MAX_LANES;
  const name = hasOwnLane ? claim.lane : agentOf(claim.lane);
  const lane = table.lanes.get(name) ?? { shareMs: 0, backlogMs: 0 };
  table.lanes.set(name, lane);
  const { turnMs = 0, isCheck } = claim;
  const isEarly = turnMs > nowMs + UNUSED_MS;
  const kind = isEarly ? "new" : claim.kind;
  const expectedMs = isCheck ? (moment.expectedMs ?? 0) : 0;
  const latestMs = nowMs + claim.patienceMs;
  const unusedMs = fromMs + UNUSED_MS;

  const { keptMs = Infinity } = lane;
  if (keptMs >= expectedMs && keptMs <= (kind === "new" ? unusedMs : latestMs)) {
    if (!isCheck) lane.keptMs = undefined;
    return { kind: "place", atMs: keptMs };
  }

  const freeMs = Math.max(table.freeMs, fromMs);
  const placeMs = Math.max(freeMs, expectedMs);
  const shareEndsMs = fromMs + BOOKS_AHEAD_MS.new;
  const hasRoom = lane.shareMs <= shareEndsMs || placeMs <= fromMs + BOOKS_AHEAD_MS[kind];
  const isBehind = kind === "new" && lane.backlogMs > freeMs;
  const isDue = isBehind ? placeMs <= unusedMs : hasRoom;
  const take = (): void => {
    table.freeMs = placeMs + intervalMs;
    // Places beyond a lane's share were idle, so they do not count against it.
    const usedMs = Math.min(Math.max(lane.shareMs, fromMs), shareEndsMs);
    lane.shareMs = usedMs + intervalMs * sharers(table, name, -Infinity);
  };
  if (isDue && placeMs <= latestMs) {
    if (!isCheck) take();
    return { kind: "place", atMs: placeMs };
  }
  // If places are far apart, a lane would otherwise lose each one to the busiest lane.
  const isNext = fromMs <= latestMs && placeMs === freeMs && placeMs <= latestMs + 2 * intervalMs;
  if (isDue && isNext && lane.keptMs === undefined) {
    take();
    lane.keptMs = placeMs;
    return { kind: "refused", atMs: placeMs - EARLY_MS };
  }
  if (kind === "stays" && placeMs <= latestMs) {
    const dueMs = Math.min(lane.shareMs - BOOKS_AHEAD_MS.new, placeMs - BOOKS_AHEAD_MS.stays);
    return { kind: "ask-again", atMs: nowMs + dueMs - fromMs };
  }
  if (!claim.returns) return { kind: "refused", atMs: placeMs - EARLY_MS };
  const hasTurn = isEarly && turnMs <= Math.max(lane.backlogMs, lane.keptMs ?? 0);
  if (hasTurn) return { kind: "refused", atMs: turnMs };
  // The lanes that wait at least as long each have a turn before this lane's next one.
  const lastMs = Math.max(lane.backlogMs, placeMs);
  lane.backlogMs = lastMs + intervalMs * sharers(table, name, lastMs);
  return { kind: "refused", atMs: lane.backlogMs - intervalMs - EARLY_MS };
}

/**
 * A lane gets one place in this many: agents share the limit equally, and the tenants of an agent
 * its part. Other lanes count if their backlog lasts beyond `afterMs`.
 */
function sharers({ lanes }: Timetable, own: string, afterMs: number): number {
  const others = [...lanes].filter(([name, { backlogMs }]) => name !== own && backlogMs > afterMs);
  const agents = [own, ...others.map(([name]) => name)].map(agentOf);
  return new Set(agents).size * agents.filter((agent) => agent === agents[0]).length;
}
