import type { Checkpointer } from "@plexus/core";
import type { RunEvent } from "../model/event.ts";
import { assertRecorded } from "../storage/past-states.ts";
import { decodeEvents } from "../storage/record.ts";

/** Something that was recorded of a run, and when: ms since the epoch. */
export type CourseEvent = Exclude<RunEvent, { type: "breakpoints" }> & { readonly at: number };

/**
 * What is recorded of one run on a thread, from its start; of a fork, from where it branched off. Rejects with `NO_RUN`.
 * @param run default, or if there is none of this id: the last one
 */
export async function readCourse(
  store: Checkpointer,
  thread: string,
  run?: string,
): Promise<{ events: CourseEvent[]; checkpoint?: number }> {
  const stored = await store.read(thread, { whole: true });
  assertRecorded(thread, stored);
  let events: CourseEvent[] = [];
  let checkpoint = 0;
  for (const { event, at, position } of decodeEvents(stored.records)) {
    if (event.type === "graph") continue;
    if (event.type === "start") {
      if (events[0]?.type === "start" && events[0].run === run) return { events, checkpoint };
      events = [];
    }
    if (event.type !== "breakpoints") events.push({ ...event, at });
    checkpoint = position;
  }
  return { events };
}
