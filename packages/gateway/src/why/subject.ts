import { MeshError, ignoring, quote, ulidToHex } from "@plexus/core";
import {
  hasTaskKey,
  type Mesh,
  type RequestStart,
  type SpanRecord,
  type TaskQuery,
  type TaskReport,
} from "@plexus/mesh";
import { graphContract, knownGraphs, readCourse, taskOf, taskThread } from "@plexus/workflow";
import type { Findings } from "./findings.ts";
import { messageOf } from "./of-trace.ts";

/** Identifies a run. Without `run`, it means the last run on the thread. */
export interface RunPlace {
  readonly graph: string;
  readonly thread: string;
  readonly run?: string | undefined;
}

/** The ids and spans that cover the work of a task or run, used to find that work in the mesh's logs. */
export interface WorkScope {
  readonly task: string | undefined;
  readonly run: (RunPlace & { readonly since: number; readonly until: number }) | undefined;
  readonly trace: string | undefined;
  /** True if the task started its trace, so that everything in the trace follows from it. */
  readonly root: boolean;
  /** The spans of the task or run, and of the work that it has caused. */
  readonly below: readonly SpanRecord[];
}

/** The thing that `plexus why` explains: an event, a task, a workflow run, or a task with its run. */
interface Subject {
  readonly task: TaskReport | undefined;
  readonly place: RunPlace | undefined;
  readonly event?: RequestStart;
}

/** Matches a whole or shortened id that Plexus has generated, as lists show it. */
const PART = /^[0-9A-HJKMNP-TV-Z]{4,26}$/;
/** How many of the newest threads are searched for a run's id, for which there is no index. */
const NEWEST = 200;
/** Begins the id of a loop to which no listener has led. Only the status of its paused tasks names it. */
const LOOP = "request:";
const MOST_GROUPED = 1_000;
const CHOICES = 5;
const HOUR_MS = 3_600_000;

/** Resolves an id to a task or a run. Rejects with `NO_TASK`, or with `INVALID_INPUT` if the id is ambiguous. */
export async function findSubject(
  mesh: Mesh,
  id: string,
  graph: string | undefined,
  found: Findings,
  signal?: AbortSignal,
): Promise<Subject> {
  const graphs = graph ? [graph] : ((await found.read("Runs", () => knownGraphs(mesh))) ?? []);
  const placeOf = async (thread: string): Promise<RunPlace | undefined> => {
    const there = await Promise.all(
      graphs.map((one) =>
        found.read(`Runs of ${one}`, () => mesh.threads(graphContract(one)).summary(thread)),
      ),
    );
    const [first, ...more] = graphs.filter((_, at) => there[at]);
    if (more.length === 0) return first === undefined ? undefined : { graph: first, thread };
    throw several(thread, `a thread of ${[first, ...more].join(" or ")}: name one with --graph`);
  };
  const taskWith = (one: string | undefined) =>
    found.read("Tasks", async () => (one ? reportOrNone(mesh, one) : undefined));

  let place = await placeOf(id);
  let task = await taskWith(taskOf(id) ?? id);
  /** Sets `task`, or returns the first event that several matches have in common. */
  const search = async (reach: TaskQuery["reach"]): Promise<RequestStart | undefined> => {
    const read = () => searchTasks(mesh, id, reach, place !== undefined);
    const all = (await found.read("Tasks", read)) ?? [];
    const start = all.length > 1 && !place ? await onlyRequest(mesh, id, all) : undefined;
    if (start && "topic" in start) return start;
    task = await taskWith(start?.task ?? (all.length === 1 ? all[0]!.task : undefined));
    return undefined;
  };
  let event = task ? undefined : await search(id.startsWith(LOOP) ? "open" : "keyed");
  const mayBePart = !task && !event && PART.test(id) && id.length < 26;
  if (mayBePart && !(await mesh.tasks.requests.isInSubject(id))) event = await search(undefined);
  if (event) return { task, place, event };
  let ofKey: RequestStart[] = [];
  const findRun = async (): Promise<Subject> => {
    const traced = await found.read("Traces", () => inTrace(mesh, id));
    const run =
      traced?.place ?? (await found.read("Runs", () => searchThreads(mesh, graphs, id, signal)));
    return { place: run, task: await taskWith(traced?.task ?? taskOf(run?.thread ?? "")) };
  };
  // A run may have the id of the event that has caused it. Whoever names a graph means the run.
  if (!task && !place && graph) ({ task, place } = await findRun());
  if (!task && !place) {
    const events = await found.read("Topics", () => findEvents(mesh, id, found, signal));
    if (events?.length === 1) return { task, place, event: events[0]! };
    ofKey = events ?? [];
    if (!graph && (ofKey.length === 0 || PART.test(id))) ({ task, place } = await findRun());
  }
  // Only a scan finds another tenant's task, or one whose capability has no queue any more.
  if (!task && !place && ofKey.length === 0) event = await search("open");
  if (event) return { task, place, event };
  if (task) place ??= await placeOf(taskThread(task.id));
  if (task) place ??= await found.read("Runs", () => threadOfKey(mesh, graphs, task!));
  if (task ?? place) return { task, place };
  if (ofKey.length > 0) return { task, place, event: await onlyRequest(mesh, id, ofKey) };
  const text = `Mesh ${mesh.mesh} keeps no task or run ${quote(id)}, and no such event. Give a task's id or key (plexus task ls), an event's id, or a run's thread (plexus workflow ls).`;
  throw new MeshError("NO_TASK", [text, ...found.missing].join(" "));
}

export function reportOrNone(mesh: Mesh, id: string): Promise<TaskReport | undefined> {
  return mesh.tasks.report(id).catch(ignoring("NO_TASK"));
}

/** The event with this id, or the first event of an expired task, or else the events of a key. */
async function findEvents(mesh: Mesh, text: string, found: Findings, signal?: AbortSignal) {
  const { events, incomplete } = await mesh.tasks.requests.find(text, signal);
  const [first, ...others] = events.filter(({ by }) => by !== "key");
  for (const { topic, sequence } of others.slice(0, 5))
    found.missing.add(`${quote(text)} also leads to the event ${topic}#${sequence}.`);
  if (first) return [first];
  for (const line of incomplete) found.missing.add(line);
  return events;
}

/**
 * Groups matches by their first event, and returns that event if they all have the same. Otherwise
 * it rejects with the newest choices. A match stands for a first event that cannot be read.
 * @param matches oldest first
 */
async function onlyRequest(mesh: Mesh, text: string, matches: readonly RequestStart[]) {
  const newest = matches.slice(1).slice(-MOST_GROUPED);
  const read = [matches[0]!, ...newest];
  const firsts = await mesh.tasks.requests.firstEvents(read);
  const groups = new Map<string, RequestStart>();
  for (const [at, match] of read.entries()) {
    const first = firsts[at];
    groups.getOrInsertComputed(first?.name ?? nameOf(match), () => first?.start ?? match);
  }
  const starts = [...groups.values()];
  if (starts.length === 1) return starts[0]!;
  const shown = starts.slice(-CHOICES);
  const kinds = new Set(shown.map((one) => ("task" in one ? "task" : "event")));
  const choices = shown.map(nameOf);
  const more = starts.length > CHOICES ? ", or an earlier one" : "";
  throw several(
    text,
    `${[...kinds].join(" or ")} ${choices.join(" or ")}${more}: name one`,
    choices,
  );
}

function nameOf(start: RequestStart): string {
  return "task" in start ? start.task : `${start.topic}#${start.sequence}`;
}

/** Finds tasks by key, oldest first. A part of an id counts only if the text is no key. */
async function searchTasks(mesh: Mesh, text: string, reach: TaskQuery["reach"], briefly: boolean) {
  const { tasks } = await mesh.tasks.search({
    text,
    limit: 10_000,
    within: briefly ? 200 : undefined,
    onlyTasks: true,
    reach,
  });
  const keyed = tasks.filter((task) => hasTaskKey(task, text));
  const isKey = keyed.length > 0 || tasks.some(({ handles }) => handles?.key === text);
  const isLoop = text.startsWith(LOOP);
  const matches = isKey
    ? keyed
    : tasks.filter(({ id, waitsFor }) => (isLoop ? waitsFor?.code === "HALTED" : isPart(text, id)));
  return matches.toReversed().map(({ id, agent }) => ({ task: id, agent }));
}

/** The run with this id, or the first task or run of the trace with this id. */
async function inTrace(
  mesh: Mesh,
  id: string,
): Promise<{ task?: string | undefined; place?: RunPlace }> {
  const trace = await mesh.traces.get(id);
  const any = trace?.id === id;
  for (const span of trace?.spans ?? []) {
    const {
      "plexus.run": run,
      "gen_ai.conversation.id": thread,
      "gen_ai.agent.name": agent,
      "gen_ai.workflow.name": workflow = agent, // spans that 0.10.0 has stored
      "plexus.threads": graph = workflow, // an assistant's turn
    } = span.attributes;
    if (any && span.attributes["plexus.work"] === "task") return { task: messageOf(span) };
    if (run && (any || run === id))
      return { place: { graph: `${graph}`, thread: `${thread}`, run: `${run}` } };
  }
  return {};
}

/** Finds a run by a part of its thread's id, or by the id of a recent run. */
async function searchThreads(
  mesh: Mesh,
  graphs: readonly string[],
  id: string,
  signal: AbortSignal | undefined,
): Promise<RunPlace | undefined> {
  const all = [];
  for (const graph of graphs) {
    const store = mesh.threads(graphContract(graph));
    for await (const { thread, at } of store.summaries()) {
      signal?.throwIfAborted();
      all.push({ graph, thread, at, store });
    }
  }
  const named = all.filter(({ thread }) => PART.test(thread) && isPart(id, thread));
  if (named.length > 1) throw several(id, `any of ${named.length} threads: write more of the id`);
  if (named[0]) return named[0];
  for (const { graph, thread, store } of all.toSorted((a, b) => b.at - a.at).slice(0, NEWEST)) {
    signal?.throwIfAborted();
    const [first] = (await readCourse(store, thread, id)).events;
    if (first?.type === "start" && first.run === id) return { graph, thread, run: id };
  }
  return undefined;
}

/** Finds a recent thread whose name is the task's key. The key itself is not stored. */
async function threadOfKey(
  mesh: Mesh,
  graphs: readonly string[],
  task: TaskReport,
): Promise<RunPlace | undefined> {
  if (task.handles) return undefined; // the id of an event's task is made from no key
  // Skip tasks without a key: their id begins with their creation time, whereas the id of a keyed task is a hash.
  const madeAt = Number.parseInt(ulidToHex(task.id).slice(0, 12), 16);
  if (Math.abs(madeAt - (task.submittedAt ?? task.endedAt ?? Date.now())) < HOUR_MS)
    return undefined;
  for (const graph of graphs) {
    const recent = await mesh.threads(graphContract(graph)).latest(10 * NEWEST);
    const thread = recent.find((one) => hasTaskKey(task, one.thread))?.thread;
    if (thread !== undefined) return { graph, thread };
  }
  return undefined;
}

function isPart(part: string, id: string): boolean {
  return PART.test(part) && (id.startsWith(part) || id.endsWith(part));
}

function several(id: string, what: string, choices?: readonly string[]): MeshError {
  const options = choices && { details: { choices } };
  return new MeshError("INVALID_INPUT", `${quote(id)} may be ${what}.`, options);
}
