import { nextAttempt, patienceOf, toMeshError, type ErrorCode, type MeshError } from "@plexus/core";
import type { Definition, Firing, ScheduleRecord } from "./schedule.ts";
import { lastTime, timeAfter } from "./times.ts";

/** The operations that a schedule performs on tasks and workflow runs. */
export interface Firings {
  /** Starts a task or run, and resolves with its id once it is stored. Idempotent for the same firing time. */
  begin(schedule: Definition, due: number): Promise<string>;
  isOpen(schedule: Definition, id: string): Promise<boolean>;
  cancel(schedule: Definition, id: string): Promise<void>;
}

const HISTORY = 10;
const MAX_ERROR = 500;
/** The errors that are caused by a schedule's input. After any other, a firing is tried for as long as it takes. */
const OF_INPUT = new Set<ErrorCode>(["INVALID_INPUT", "MESSAGE_TOO_LARGE", "FORGOTTEN"]);
const RETRY = { attempts: Infinity, backoff: { firstMs: 0, maxMs: 0, factor: 1 } }; // the leader sets the pace

/** Whether a schedule has work. A paused one still finishes a decided firing, whose idempotency key could expire in a long pause. */
export function isDue(
  { owed, paused, error, due = Infinity }: ScheduleRecord,
  now: number,
): boolean {
  if (paused) return owed !== undefined && error === undefined;
  return owed !== undefined || due <= now;
}

/**
 * Computes the next record of a due schedule, to be stored by compare-and-set. Returns the same record if there is nothing to do yet.
 * A firing takes two steps, one to decide and one to carry out, so a stale leader can only repeat a decided firing, which is harmless.
 * @param giveUp keeps a firing that has failed for good as a dead letter
 */
export async function step(
  record: ScheduleRecord,
  now: number,
  work: Firings,
  giveUp?: (due: number, error: MeshError) => Promise<unknown>,
): Promise<ScheduleRecord> {
  try {
    return await (record.owed === undefined
      ? decide(record, now, work)
      : carryOut(record, record.owed, work));
  } catch (thrown) {
    const error = (thrown as Error).message.slice(0, MAX_ERROR);
    const { owed: due } = record;
    const cause = toMeshError(thrown);
    const failed = { error: cause, accident: !OF_INPUT.has(cause.code), attempt: 1, history: [] };
    if (
      due !== undefined &&
      !nextAttempt({ ...failed, patience: patienceOf("nobody", RETRY) }, { now })
    ) {
      if (cause.code !== "FORGOTTEN") await giveUp?.(due, cause);
      return noted({ ...record, owed: undefined, error }, { due, outcome: "failed", error });
    }
    return error === record.error ? record : { ...record, error };
  }
}

export function noted(record: ScheduleRecord, firing: Firing): ScheduleRecord {
  const history = [firing, ...record.history].slice(0, HISTORY);
  if (firing.id === undefined) return { ...record, history };
  return { ...record, history, fired: record.fired + 1, previous: firing.id, error: undefined };
}

async function decide(record: ScheduleRecord, now: number, work: Firings): Promise<ScheduleRecord> {
  const { when, overlap, previous } = record;
  const minds = previous !== undefined && (overlap === "skip" || overlap === "wait");
  const busy = minds && (await work.isOpen(record, previous));
  if (busy && overlap === "wait") return record.waiting ? record : { ...record, waiting: true };
  const current = { ...caughtUp(record, now), waiting: undefined };
  const { due = Infinity } = current;
  if (due > now) return current;
  const passed = { ...current, due: timeAfter(when, due) };
  return busy ? noted(passed, { due, outcome: "skipped" }) : { ...passed, owed: due };
}

/** Skips the missed firing times that the `catchUp` policy does not make up for. */
function caughtUp(record: ScheduleRecord, now: number): ScheduleRecord {
  const { when, catchUp, due = Infinity } = record;
  const limit = now - record.graceMs;
  if (due > limit || catchUp === "all") return record;
  const kept = catchUp === "none" ? timeAfter(when, limit, due) : lastTime(when, due, now);
  return kept === due ? record : noted({ ...record, due: kept }, { due, outcome: "missed" });
}

async function carryOut(
  record: ScheduleRecord,
  due: number,
  work: Firings,
): Promise<ScheduleRecord> {
  const { overlap, previous } = record;
  if (overlap === "cancel" && previous !== undefined && (await work.isOpen(record, previous)))
    await work.cancel(record, previous);
  const id = await work.begin(record, due);
  return noted({ ...record, owed: undefined }, { due, outcome: "fired", id });
}
