import { GRAPH_PREFIX, mapConcurrently } from "@plexus/core";
import { ifReadable } from "../../../base/expected-errors.ts";
import { noneWithoutStream } from "../../../transport/jetstream/error.ts";
import type { StoredMessage } from "../../../transport/jetstream/stored-message.ts";
import type { TaskServices } from "../services.ts";
import { copyIfWanted, copySubject, homesIn, wantedSubject } from "../wanted-results.ts";
import { hasEnded, readThreadMessage } from "../../threads/record.ts";

const AT_ONCE = 32;
/** The longest time between two looks of a process at the wanted results. */
export const LOOK_MS = 600_000;

/**
 * Deletes the copies of results whose waiting work has ended. Also makes the copies that a full queue
 * has refused, and those of tasks that have ended under an earlier release.
 * @param ageMs a younger marker counts as wanted, because it is stored before its work's record
 */
export async function keepWanted(services: TaskServices, ageMs = LOOK_MS): Promise<void> {
  const { js, store, runtime } = services;
  const ids = await wantedTasks(services);
  if (ids.length === 0) return;
  const before = (await store.clock.now()) - Math.min(ageMs || Infinity, LOOK_MS);
  await mapConcurrently(ids, AT_ONCE, async (id) => {
    const markers = await markersOf(services, id);
    const last = markers.at(-1);
    if (last === undefined) return;
    if (last.storedAt > before || (await isWanted(services, markers)))
      return copyIfWanted(services, id);
    await js.purge(store.tasks, copySubject(runtime.subjects.root, id), last.sequence);
    await js.purge(store.tasks, last.subject, last.sequence);
  });
}

/** Calls {@link keepWanted}, unless a process with the same rights has done so in half a period. */
export async function keepWantedInTurn(services: TaskServices, periodMs = LOOK_MS): Promise<void> {
  const { js, store, runtime } = services;
  const rights = runtime.link.refusals.role ? "role" : "admin";
  const subject = `${runtime.subjects.root}.task.barrier.looked-${rights}`;
  const last = await js.last(store.tasks, subject);
  if (last && last.storedAt > (await store.clock.now()) - periodMs / 2) return;
  if (last) await js.purge(store.tasks, subject, last.sequence);
  if ((await wantedTasks(services)).length === 0) return;
  await js.publish(subject, new Uint8Array(0));
  await keepWanted(services, periodMs);
}

async function isWanted({ js, store, runtime }: TaskServices, markers: readonly StoredMessage[]) {
  const places = homesIn(markers);
  // Look twice, because a retry moves a task. It is stored anew before it is removed.
  for (const [stream, subject] of [...places, ...places]) {
    // A role may not read the streams of other work. An admin's process deletes these copies.
    if (runtime.link.refusals.role && ![store.tasks, store.dead].includes(stream)) return true;
    const found = await noneWithoutStream(js.last(stream, subject));
    if (found && !hasRunEnded(found)) return true;
  }
  return false;
}

/** False for a failed run, which can be retried, and for a message that is no thread's record. */
function hasRunEnded(record: StoredMessage): boolean {
  const message =
    record.subject.includes(`.log.${GRAPH_PREFIX}`) && ifReadable(() => readThreadMessage(record));
  return Boolean(message && hasEnded(message) && message.state !== "failed");
}

async function wantedTasks({ js, store, runtime }: TaskServices): Promise<string[]> {
  const { root } = runtime.subjects;
  const prefix = wantedSubject(root, "");
  const all = await js.subjects(store.tasks, `${root}.task.barrier.*`);
  return all.filter((one) => one.startsWith(prefix)).map((one) => one.slice(prefix.length));
}

async function markersOf({ js, store, runtime }: TaskServices, id: string) {
  const subject = wantedSubject(runtime.subjects.root, id);
  const markers: StoredMessage[] = [];
  for (let from = 1, next; (next = await js.next(store.tasks, subject, from));) {
    markers.push(next);
    from = next.sequence + 1;
  }
  return markers;
}
