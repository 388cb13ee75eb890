import {
  GRAPH_PREFIX,
  MeshError,
  isTopicAgent,
  quote,
  toMeshError,
  toTimerMs,
  topicAgent,
  type Duration,
} from "@plexus/core";
import { findParkedWork, type Mesh, type ParkedWork } from "@plexus/mesh";
import { plural, shellWord } from "../terminal/output.ts";
import { notChecked, type Check } from "./check.ts";

/** One piece of parked work. `end` is the command that gives it up, if there is one. */
interface Finding {
  readonly work: string;
  readonly effect: string;
  /** False if this user can see only that the effect's name is repeated. */
  readonly isCertain: boolean;
  readonly remedy: string;
  readonly end?: string | undefined;
}

const check = "parked work";
const WITHIN_MS = 20_000;
const MOST_LETTERS = 10_000;
const MOST_NAMED = 100;
const ONE_HOST = "Run one host of 0.9.0 with the earlier code until it has ended.";

/** Names the work that today's hosts park. It reads the records itself, so the hosts may be older. */
export async function parkedChecks(mesh: Mesh, timeout: Duration = 0): Promise<Check[]> {
  const signal = AbortSignal.timeout(Math.max(WITHIN_MS, toTimerMs(timeout)));
  const unknown: Check[] = [];
  const skip = (what: string, error: unknown): [] => {
    const isLate = signal.aborted && error === signal.reason;
    const why = isLate ? "The time ran out. Raise --timeout." : toMeshError(error).message;
    unknown.push(notChecked(check, `${what}: ${why}`));
    return [];
  };
  const found = await Promise.all([
    inTaskStreams(mesh, signal, skip).catch((error: unknown) => skip("Tasks and events", error)),
    inGraphs(mesh, signal, skip).catch((error: unknown) => skip("Runs", error)),
  ]);
  const checks = found.flat().map(warningOf);
  const more = checks.splice(MOST_NAMED).length;
  if (more > 0) checks.push({ check, status: "warn", detail: `And ${more} more.` });
  checks.push(...unknown);
  return checks.length > 0 ? checks : [{ check, status: "ok", detail: "none" }];
}

function warningOf({ work, effect, isCertain, remedy, end }: Finding): Check {
  const warning = { check, status: "warn" } as const;
  if (!isCertain) {
    const detail = `${work} may be parked by hosts after 0.9.0, because it repeats the name ${quote(effect)}.`;
    const how = "To be sure, run plexus doctor with the credentials of an admin or of its host.";
    return { ...warning, detail, remedy: `${how} ${remedy}` };
  }
  const detail = `${work} is parked by hosts after 0.9.0, which cannot match the repeated name ${quote(effect)} to its records.`;
  return { ...warning, detail, remedy: end ? `${remedy} To give it up: plexus ${end}` : remedy };
}

type Skip = (what: string, error: unknown) => [];

async function inTaskStreams(mesh: Mesh, signal: AbortSignal, skip: Skip): Promise<Finding[]> {
  const found = await findParkedWork(mesh, signal, (agents) => {
    const text = `This user may read the tasks only of ${agents.join(", ")}.`;
    skip("Other agents", new MeshError("UNAUTHORIZED", text));
  });
  const unread = found.filter((one) => "error" in one);
  if (unread[0]) {
    const what = `The records of ${plural(unread.length, "open task")}, such as ${unread[0].id}`;
    skip(what, unread[0].error);
  }
  const parked = found.filter((one) => "effect" in one);
  const hasEvents = parked.some(({ agent }) => isTopicAgent(agent));
  const topics = hasEvents ? await mesh.topics.list().catch(() => []) : [];
  const names = new Map(topics.map(({ topic }) => [topicAgent(topic), topic]));
  return parked.map((one) => Object.assign(describe(one, names.get(one.agent)), one));
}

function describe(
  parked: ParkedWork,
  topic: string | undefined,
): Pick<Finding, "work" | "remedy" | "end"> {
  const { kind, agent, capability, id } = parked;
  if (kind === "task") {
    const work = `Task ${id} of ${agent}.${capability}`;
    return { work, remedy: ONE_HOST, end: `task cancel ${id}` };
  }
  if (kind === "dead letter") {
    const work = `A retry of dead letter ${id} of ${agent}.${capability}`;
    return { work, remedy: "Retry it while a host of 0.9.0 runs.", end: `dlq discard ${id}` };
  }
  if (isTopicAgent(agent)) {
    const work = `Event ${id} of subscription ${capability} to ${topic ?? agent}`;
    const end = topic && `topic remove ${shellWord(topic)} ${capability} (with all open events)`;
    return { work, remedy: ONE_HOST, end };
  }
  if (capability === "command")
    return { work: `Stored command ${id} of entity ${agent}`, remedy: ONE_HOST };
  const remedy = "Run the follower only on 0.9.0, with the earlier code, until it has gone on.";
  return { work: `Event ${id} of ${agent}`, remedy };
}

async function inGraphs(mesh: Mesh, signal: AbortSignal, skip: Skip): Promise<Finding[]> {
  const { findParkedRuns, knownGraphs } = await import("@plexus/workflow");
  const found: Finding[] = [];
  const read = async (graph: string): Promise<void> => {
    const agent = GRAPH_PREFIX + graph;
    const letters = await mesh.tasks.deadLetters
      .list({ agent, limit: MOST_LETTERS, signal })
      .catch((error: unknown) => skip(`The dead letters of graph ${graph}`, error));
    const failed = letters.flatMap(({ about }) => about?.replace(/^thread /, "") ?? []);
    await findParkedRuns(mesh, graph, { failed, signal }, (thread, { node, name }) => {
      const work = `Node ${node} in thread ${quote(thread)} of graph ${graph}`;
      const end = `workflow cancel ${graph} ${shellWord(thread)}`;
      found.push({ work, effect: name, isCertain: true, remedy: ONE_HOST, end });
    });
  };
  for (const graph of await knownGraphs(mesh))
    await read(graph).catch((error: unknown) => skip(`The runs of graph ${graph}`, error));
  return found;
}
