// Work that waits for a child leaves a marker in the child's queue, which has no age. The child's host
// copies the result beside the marker before its ack, so the work needs no host while it waits.
import {
  GRAPH_PREFIX,
  MeshError,
  createSubjects,
  escapeKey,
  type RecordPlace,
  type RunningStep,
  type Subjects,
} from "@plexus/core";
import { ownerOf } from "../../runtime/isolation.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import { opened, type StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { INPUT } from "./message.ts";
import type { TaskServices } from "./services.ts";

/** On a marker: the places in which the waiting work is stored while it is open. */
const HOME = "Plexus-Home";
/** On the marker that follows a copy: the sequence of the copied result. */
const COPIED = "Plexus-Copied";
const NOTHING = new Uint8Array(0);
/** The first byte of a copy names the subject of its result, and keeps searches from reading a task. */
const [DONE, CANCELED] = [0, 1];

export const wantedSubject = (root: string, id: string) => `${root}.task.barrier.wanted-${id}`;
export const copySubject = (root: string, id: string) => `${root}.task.barrier.copy-${id}`;

/** Asks for a copy of a task's result, which stays for as long as the work in `home` is open. */
export async function wantResult(services: TaskServices, id: string, home: readonly RecordPlace[]) {
  const { js, store, runtime } = services;
  const subject = wantedSubject(runtime.subjects.root, id);
  const headers = { [HOME]: home.map((place) => place.join(" ")).join(" | ") };
  if ((await js.last(store.tasks, subject))?.header(HOME) === headers[HOME]) return;
  await js.publish(subject, NOTHING, { headers });
}

export function homesIn(markers: readonly StoredMessage[]): RecordPlace[] {
  const places = new Set(markers.flatMap((marker) => marker.header(HOME)?.split(" | ") ?? []));
  return Array.from(places, (place) => place.split(" ") as [string, string]);
}

/** The places of a task that is queued or a dead letter, and of other work with effects. */
export function placesOfTask(
  { runtime: { subjects }, store }: TaskServices,
  id: string,
): RecordPlace[] {
  const letter = subjects.dead("*", "*", id);
  return [
    [store.tasks, subjects.task("*", "*", "*", "*", id)],
    [store.dead, letter],
    [store.dead, `${letter}.*`],
  ];
}

export function placeOfThread(runtime: Runtime, { graph, thread }: RunningStep): RecordPlace {
  const name = GRAPH_PREFIX + graph;
  const subjects = subjectsOf(runtime, name);
  return [subjects.stream("journal"), `${subjects.root}.log.${name}.*.${escapeKey(thread)}`];
}

/** Copies a task's result if work wants it. The copy is signed and encrypted as the result is. */
export async function copyIfWanted(services: TaskServices, id: string): Promise<void> {
  const { js, store, runtime } = services;
  const { subjects, link } = runtime;
  const marker = await js.last(store.tasks, wantedSubject(subjects.root, id));
  const result = marker && (await store.result(id));
  if (result === undefined || marker!.header(COPIED) === String(result.sequence)) return;
  const sealed = link.guard
    ? link.guard.outgoing(result.subject, result.data, undefined, {})
    : result;
  if (sealed === undefined) return;
  const kind = result.subject === subjects.done(id) ? DONE : CANCELED;
  const data = Buffer.concat([Buffer.of(kind), sealed.data]);
  // Like a retry, a copy belongs to accepted work, so it may use the room that new tasks leave free.
  if (!(await store.requeue({ subject: copySubject(subjects.root, id), data })))
    throw new MeshError("LIMIT_EXCEEDED", `Stream ${store.tasks} has no room for a result's copy.`);
  await js.publish(marker!.subject, NOTHING, { headers: { [COPIED]: String(result.sequence) } });
}

/** Reads that copy as a result. @param services those of any agent */
export async function wantedResult(
  { js, runtime }: TaskServices,
  { id, agent, input }: { id: string; agent: string; input: string | undefined },
): Promise<StoredMessage | undefined> {
  const subjects = subjectsOf(runtime, agent);
  const read = js.last(subjects.stream("tasks"), copySubject(subjects.root, id));
  const copy = await noneWithoutStream(read);
  if (copy === undefined) return undefined;
  const subject = copy.data[0] === DONE ? subjects.done(id) : subjects.canceled(id);
  const result = { ...copy, subject, data: copy.data.subarray(1), header: () => undefined };
  const { guard } = runtime.link;
  const header = (name: string) => (name === INPUT ? input : undefined);
  return { ...(guard ? opened(guard, result, [subject]) : result), header };
}

function subjectsOf(runtime: Runtime, name: string): Subjects {
  const owner = ownerOf(runtime, name);
  return owner ? runtime.subjects.of(owner) : createSubjects(runtime.subjects.mesh);
}
