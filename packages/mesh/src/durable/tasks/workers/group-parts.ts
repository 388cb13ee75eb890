import {
  MeshError,
  RECORDS,
  isOfOperation,
  partSuffix,
  readName,
  readPart,
  resolveGather,
  toMeshError,
  cascadeOf,
  type WorkOutcome,
} from "@plexus/core";
import { eventTaskId } from "../../../base/event-task-id.ts";
import type { HandledEvent } from "../../../messaging/calls/listener-context.ts";
import { RECHECK, eventOf } from "../message.ts";
import { EffectRecords } from "../../records/effect-records.ts";
import type { GatedRun } from "./gates.ts";
import { isPassedOn } from "../outcomes/later-attempt.ts";

/*
 * A retried group may be larger than its listener now allows. It stays one task, and so keeps its
 * key's turn, but its host calls the handler for one part after the other. The names of a part's
 * records end with the numbers of its events. Events that have a record keep their grouping,
 * because their effects would otherwise run again.
 */

/** Some events of a group, for one call of the handler. */
export interface GroupPart {
  readonly id: string;
  readonly event: HandledEvent;
  readonly records: EffectRecords;
}

type Handle = (input: unknown, part?: GroupPart) => Promise<WorkOutcome>;

/** Calls the handler for a group, in parts if it is retried and too large. */
export async function handleGroup(run: GatedRun, handle: Handle): Promise<WorkOutcome> {
  const events = run.input as unknown[];
  const { records } = run;
  try {
    const earlier = (await records?.earlier()) ?? [];
    const names = earlier
      .map(({ name }) => name)
      .filter((name) => readName(name).kind !== "sendCounts");
    if (records && (names.includes(RECORDS.inParts) || (names.length === 0 && maySplit(run)))) {
      await records.keepFirst(RECORDS.inParts, true);
      return await handleParts(run, records, names, handle);
    }
    const stopped = names.length === 0 ? stoppedEvents(run) : [];
    if (stopped.length > 0 || names.includes(RECORDS.stopped))
      return await handleOthers(run, stopped, handle);
    return await handle(inputOf(run, events));
  } catch (error) {
    return { error: toMeshError(error) };
  }
}

/** The indexes of the events whose cascades were stopped while their group was queued. */
function stoppedEvents({ owner, envelope, input }: GatedRun): number[] {
  const { stops } = owner.services.runtime.halts;
  const members = stops.size > 0 ? cascadeOf(envelope.lineage)?.members?.split(" ") : undefined;
  if (members?.length !== (input as unknown[]).length) return [];
  return members.flatMap((id, at) => (stops.has(id) ? at : []));
}

/** Leaves the stopped events out. The choice is recorded, so that it fits the effects in a retry. */
async function handleOthers(
  run: GatedRun,
  stopped: number[],
  handle: Handle,
): Promise<WorkOutcome> {
  const { id, owner, envelope, delivered } = run;
  const records = (run.records ??= new EffectRecords(owner.services, run, envelope));
  run.stoppedEvents = (await records.keepFirst(RECORDS.stopped, stopped)) as number[];
  const left = new Set(run.stoppedEvents);
  const isKept = (_: unknown, at: number) => !left.has(at);
  const { ids: all = [], ...group } = eventOf(delivered)!;
  const about = { agent: owner.agent, task: id, events: all.filter((_, at) => left.has(at)) };
  owner.services.runtime.log.warn(about, "a group loses the events of a stopped cascade");
  const ids = all.filter(isKept);
  const event = { ...group, id: ids[0] ?? group.id, ids };
  return handle(inputOf(run, (run.input as unknown[]).filter(isKept)), { id, event, records });
}

/** True for the first execution of a retry whose group is too large. */
function maySplit(run: GatedRun): boolean {
  const { delivered, ending, ownership } = run;
  if ((run.input as unknown[]).length <= limitOf(run) || !delivered.header(RECHECK)) return false;
  // An interrupted effect must run again with the same idempotency key.
  return !ownership.past.cause && ending.history().every(isPassedOn);
}

async function handleParts(
  run: GatedRun,
  all: EffectRecords,
  names: readonly string[],
  handle: Handle,
): Promise<WorkOutcome> {
  const events = run.input as unknown[];
  const ends = new Map(names.map(readPart).map(({ from, to }) => [from, to]));
  let outcome: WorkOutcome = { value: undefined };
  for (let from = 0, to; from < events.length; from = to) {
    to = ends.get(from) ?? Math.min(from + limitOf(run), events.length);
    const suffix = partSuffix(from, to);
    const records = await all.part(suffix);
    if (records.loaded?.some(({ name }) => name === RECORDS.handled)) continue;
    const event = partOf(eventOf(run.delivered)!, events.length, from, to);
    const id = eventTaskId(run.id + suffix);
    outcome = await handle(inputOf(run, events.slice(from, to)), { id, event, records });
    if ("error" in outcome && !cancelsPart(outcome.error)) break;
    if (to < events.length) await records.keepFirst(RECORDS.handled, true); // the result ends the last part
  }
  return outcome;
}

/** A handler's own `CANCELED` ends only the events that it was given. */
function cancelsPart(error: MeshError): boolean {
  return error.code === "CANCELED" && !isOfOperation(error);
}

function limitOf({ served: { name, capability } }: GatedRun): number {
  return capability.on?.gather ? resolveGather(name, capability.on.gather).events : 1;
}

/** The handler's argument. If the events are too many, it tells the operator how to split them. */
function inputOf(run: GatedRun, events: unknown[]): unknown {
  const gathers = run.served.capability.on?.gather;
  if (events.length <= limitOf(run)) return gathers ? events : events[0];
  const text = `The task has a group of ${events.length} events, and the listener takes ${limitOf(run)}. A retry of its dead letter splits a group that has no recorded effect. A retry with --input also splits any other, and runs its effects again.`;
  if (!gathers) throw new MeshError("INVALID_INPUT", text);
  run.owner.services.runtime.log.warn({ agent: run.owner.agent, task: run.id }, text);
  return events;
}

function partOf(group: HandledEvent, size: number, from: number, to: number): HandledEvent {
  // A task has only its first sequence. This lower bound rises too, as conditional writes need.
  const sequence = group.sequence + from;
  // An operator's input may have another number of events, whose ids are then unknown.
  if (group.ids?.length !== size) return { ...group, sequence, id: `${group.id}.${from + 1}` };
  return { ...group, sequence, id: group.ids[from]!, ids: group.ids.slice(from, to) };
}
