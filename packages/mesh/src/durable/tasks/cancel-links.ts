// A cancel link names a child task or workflow run that is canceled with the task. It is an empty note among the task's effects, with
// all its data in the subject, because a submitter may list those subjects but may not read the messages.
import { cascadeOf, type Heritage, type Work } from "@plexus/core";
import { ifReadable, unlessConflict } from "../../base/expected-errors.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { addressOf } from "../../transport/tasks/task-lane.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import { keyedId } from "./keyed-task.ts";
import { NOTE } from "./negative-ack.ts";
import type { TaskServices } from "./services.ts";

/** Names a task's question, the graph of its workflow run, or the id of a child task, followed by the child's agent if that agent is isolated. */
export type CancelLink = `run-${string}` | `child-${string}` | `question-${string}`;

const NOTHING = new Uint8Array(0);
/** On the marker of a task that others share: the id of the task's own cascade. */
const SHARED = "Plexus-Shared";
const CHILD = /^child-(?<id>[0-9A-Z]{26})(?:-(?<owner>.+))?$/;

/** The subject, in the task queue, of the marker that exempts a task from its parent's cancellation. */
export function sparedSubject(root: string, task: string): string {
  return `${root}.task.barrier.spared-${task}`;
}

export function childLink({ runtime }: TaskServices, id: string): CancelLink {
  const { owner } = runtime.subjects;
  return owner === undefined ? `child-${id}` : `child-${id}-${owner}`;
}

export function parseCancelLink(
  link: CancelLink,
): { graph: string } | { question: string } | { id: string; owner?: string } {
  if (link.startsWith("question-")) return { question: link.slice("question-".length) };
  const child = CHILD.exec(link)?.groups as { id: string; owner?: string } | undefined;
  return child ?? { graph: link.slice("run-".length) };
}

export function storeCancelLink(
  services: TaskServices,
  task: string,
  link: CancelLink,
): Promise<void> {
  return storeOnce(services, services.runtime.subjects.effect(task, NOTE + link));
}

export async function cancelLinksOf(
  { js, store, runtime }: TaskServices,
  task: string,
): Promise<CancelLink[]> {
  const { length } = runtime.subjects.effect(task, NOTE);
  const subjects = await js.subjects(store.effects, runtime.subjects.effect(task, "*"));
  return subjects
    .filter((subject) => subject.startsWith(runtime.subjects.effect(task, NOTE)))
    .map((subject) => subject.slice(length))
    .filter((name): name is CancelLink => /^(run|question)-/.test(name) || CHILD.test(name));
}

/** Returns a queued task's parents: the task or call whose handler submitted it, and the workflow run whose node did. */
export function parentsOf({ data }: StoredMessage): readonly string[] {
  return ifReadable(() => readEnvelope(data).parents) ?? [];
}

/** The id of a queued task's cascade, unless a further submission has the same. */
export function otherCascade({ data }: StoredMessage, submission: Heritage | undefined) {
  const id = ifReadable(() => cascadeOf(readEnvelope(data).lineage)?.id);
  return id === cascadeOf(submission)?.id ? undefined : id;
}

/** Returns the parent ids for a task that the running handler or node submits now. */
export function parentIds({ request, step }: Work): string[] {
  return [...(request ? [request.id] : []), ...(step?.run ? [parentId(step.run.name)] : [])];
}

/** Derives the id that represents the named workflow run in a task's list of parents. */
export function parentId(name: string): string {
  return keyedId("", "run", name);
}

/** Inside a workflow node, links a task to the run so that both are canceled together. Returns a function to call when the task ends. */
export function linkToRun(
  work: Work,
  { runtime }: TaskServices,
  task: string,
): (() => void) | undefined {
  const run = work.step?.run;
  if (run === undefined) return undefined;
  const { mesh, owner } = runtime.subjects;
  const child = { mesh, task, ...(owner !== undefined && { agent: owner }) };
  run.tie(child);
  return () => run.untie(child);
}

/** Exempts a task from its parent's cancellation, until a sweep finds the task ended. */
export async function detach(services: TaskServices, task: string, untilMs: number): Promise<void> {
  await storeOnce(services, sparedSubject(services.runtime.subjects.root, task), untilMs);
}

/** Detaches a task that another cascade has submitted too, so that a stop of its own spares it. */
export async function share(
  services: TaskServices,
  task: string,
  cascade: string,
  untilMs: number,
): Promise<void> {
  const { js, store, runtime } = services;
  const subject = sparedSubject(runtime.subjects.root, task);
  const write = async () => {
    if ((await js.last(store.tasks, subject))?.header(SHARED) === cascade) return;
    await js.publish(subject, NOTHING, { headers: { [SHARED]: cascade } });
  };
  await services.retryUntilDecided(write, { untilMs });
}

/** The open tasks that other cascades have submitted too, each with its own cascade. */
export async function sharedTasks({ js, store, runtime }: TaskServices) {
  const { subjects } = runtime;
  const list = async (filter: string) =>
    (await noneWithoutStream(js.subjects(store.tasks, filter))) ?? [];
  const prefix = sparedSubject(subjects.root, "");
  const all = await list(`${subjects.root}.task.barrier.*`);
  const markers = all.filter((one) => one.startsWith(prefix));
  if (markers.length === 0) return [];
  const queued = await list(subjects.task("*", "*", "*", "*", "*"));
  const open = new Set(queued.map((one) => prefix + addressOf(one).id));
  const ofOpen = markers.filter((one) => open.has(one));
  return (await Array.fromAsync(js.lastPages(store.tasks, ofOpen))).flat().flatMap((marker) => {
    const cascade = marker.header(SHARED);
    return cascade ? { id: marker.subject.slice(prefix.length), cascade } : [];
  });
}

export async function isDetached(
  { js, runtime: { subjects }, store }: TaskServices,
  task: string,
): Promise<boolean> {
  const markers = await Promise.all([
    js.last(store.tasks, sparedSubject(subjects.root, task)),
    js.last(store.results, subjects.done(`barrier.spared-${task}`)), // stored by releases up to 0.4.0
  ]);
  return markers.some((marker) => marker !== undefined);
}

async function storeOnce(services: TaskServices, subject: string, untilMs = Infinity) {
  const write = () => services.js.publish(subject, NOTHING, { expect: { sequence: 0 } });
  await unlessConflict(services.retryUntilDecided(write, { untilMs })); // a conflict means that this marker is already stored
}
