import {
  MeshError,
  isMeshError,
  mapConcurrently,
  readName,
  repeatedName,
  sharedForm,
  unescapeKey,
  type EffectRecord,
} from "@plexus/core";
import { markedEffect, parkedEffect } from "../../runtime/attempts/parking.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import { PINNED, addressOf } from "../../transport/tasks/task-lane.ts";
import { withinLimits } from "../search/capability-limits.ts";
import type { TaskServices } from "../tasks/services.ts";
import { EffectRecords } from "../workers/effect-records.ts";
import { openParts } from "../workers/group-parts.ts";

/** Work that has not ended, by the address under which its records are kept. */
interface StoredWork {
  /** `pinned` stands for a stored command, or an event of a named subscription or a follower. */
  readonly kind: "task" | "pinned" | "dead letter";
  readonly agent: string;
  readonly capability: string;
  readonly id: string;
}

/** The effect because of which work is parked, or may be, or why its records were not read. */
type Verdict =
  | { readonly effect: string; readonly isCertain: boolean }
  | { readonly error: unknown };

/** @internal Work that is parked, or that could not be checked. */
export type ParkedWork = StoredWork & Verdict;

const AT_ONCE = 16;
/** The broker lists about this many subjects in the time of one request for a task's records. */
const SUBJECTS_PER_READ = 50;

/** Finds the parked work in one set of task streams. It needs no host, and only reads. */
export async function parkedIn(services: TaskServices, signal: AbortSignal): Promise<ParkedWork[]> {
  const open = (await noneWithoutStream(openWork(services))) ?? [];
  const found = await mapConcurrently(await withRecords(services, open), AT_ONCE, async (work) => {
    if (signal.aborted) return { ...work, error: signal.reason as unknown };
    const verdict = await judge(services, work).catch((error: unknown) => ({ error }));
    return verdict ? { ...work, ...verdict } : [];
  });
  return found.flat();
}

async function openWork({ js, store, runtime }: TaskServices): Promise<StoredWork[]> {
  const { subjects } = runtime;
  const byId = new Map<string, StoredWork>();
  for (const subject of await js.subjects(store.tasks, subjects.task("*", "*", "*", "*", "*"))) {
    const { agent, capability, priority, id } = addressOf(subject);
    byId.set(id, { kind: priority === PINNED ? "pinned" : "task", agent, capability, id });
  }
  // A task that has just become a dead letter may still be in its queue too.
  for (const subject of await js.subjects(store.dead, subjects.dead("*", "*", ">"))) {
    const [, , agent = "", capability = "", id = ""] = sharedForm(subject).split(".");
    byId.set(id, { kind: "dead letter", agent, capability, id });
  }
  return [...byId.values()].filter(withinLimits(runtime));
}

/** Leaves out the work without records, unless so many tasks have ended that the list costs more. */
async function withRecords(services: TaskServices, open: StoredWork[]): Promise<StoredWork[]> {
  if (open.length === 0) return open;
  const { js, store, runtime } = services;
  const { state } = await js.info(store.effects);
  if (state.messages > open.length * SUBJECTS_PER_READ) return open;
  const subjects = await js.subjects(store.effects, runtime.subjects.effect("*", "*"));
  const ids = new Set(subjects.map((subject) => subject.split(".").at(-2)));
  return open.filter(({ id }) => ids.has(id));
}

async function judge(services: TaskServices, work: StoredWork): Promise<Verdict | undefined> {
  const verdict = await EffectRecords.ofTask(services, work.id).then(
    judgeRecords,
    (error: unknown) =>
      isMeshError(error, "UNAUTHORIZED") ? judgeNames(services, work.id) : Promise.reject(error),
  );
  // A canceled task stays in its queue until a host has taken it.
  const hasEnded = verdict && work.kind === "task" && (await services.store.result(work.id));
  return hasEnded ? undefined : verdict;
}

function judgeRecords(records: readonly EffectRecord[]): Verdict | undefined {
  for (const part of openParts(records)) {
    // The results come first, because the reservations of a person's work are encrypted.
    const results = part.filter(({ name }) => readName(name).kind !== "reservation");
    const effect = parkedEffect(results) ?? parkedEffect(part);
    if (effect !== undefined) return { effect, isCertain: true };
  }
  return undefined;
}

/** An operator's role may list the names of a task's records, but not read how they were called. */
async function judgeNames(services: TaskServices, id: string): Promise<Verdict | undefined> {
  const { js, store, runtime } = services;
  const subjects = await js.subjects(store.effects, runtime.subjects.effect(id, "*"));
  const names = subjects.map((subject) => unescapeKey(subject.split(".").at(-1)!) ?? "");
  const records = openParts(names.map((name) => ({ name }))).flat();
  const marked = markedEffect(records);
  if (marked !== undefined) return { effect: marked, isCertain: true };
  const repeated = records.map(({ name }) => repeatedName(name)).find(Boolean);
  if (repeated !== undefined) return { effect: repeated, isCertain: false };
  if (records.length === 0) return undefined;
  const text = "This user may not read effects, as an admin and their hosts may.";
  return { error: new MeshError("UNAUTHORIZED", text) };
}
