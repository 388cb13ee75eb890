import { isFailedWorkAgent, isTopicAgent, mapConcurrently, type WaitingReason } from "@plexus/core";
import { ignoring } from "../base/expected-errors.ts";
import { listeningHosts } from "../durable/listeners/subscription.ts";
import { withinLimits } from "../durable/tasks/search/capability-limits.ts";
import { runningTasks, type HostReport } from "../durable/tasks/host-query.ts";
import { restsOf } from "../durable/tasks/resting.ts";
import { isDueLater, reasonOf, waiting } from "../durable/tasks/status.ts";
import type { Mesh } from "../mesh.ts";
import {
  LATE,
  ORDINARY,
  SHARED,
  commandFor,
  remedyFor,
  type Share,
  type Survey,
  type WorkSource,
} from "../observation/monitor/wait-reasons.ts";
import type { Halt } from "../runtime/halts.ts";
import { inWords } from "../runtime/encrypted-task.ts";
import { nameOf } from "../runtime/halts/requests.ts";
import { sessionOf } from "../session-of.ts";
import type { Session } from "../session.ts";
import { noneWithoutStream } from "../transport/jetstream/error.ts";
import type { TopicLag } from "../transport/stores/topic-status.ts";
import { LANE_PRIORITIES, addressOf, taskId } from "../transport/tasks/task-lane.ts";
import { ListenerControl } from "./listeners.ts";
import { surveyProcesses } from "./waiting-in-processes.ts";

/** The work of one source that waits for one reason. */
export interface WaitingWork extends Share, WorkSource {
  /** True if there was too much to read, so that `count` may be too low. */
  readonly isPartial: boolean;
  readonly remedy: string;
  readonly command: string;
}

/** An operator's order that holds work, and the command that lifts it. */
interface Hold {
  readonly reason: "halted" | "paused";
  readonly command?: string;
}

/** The most tasks of a capability that are read: delayed ones for their reason, due ones for their age. */
const READ = { delayed: 1_000, due: 20 };
const AT_ONCE = 8;

const sum = (shares: readonly Share[]) => shares.reduce((all, { count }) => all + count, 0);

/**
 * @internal Lists the tasks, events, commands, followers, runs and turns that wait, with the reason and the remedy, the most first.
 * It covers the topics, queues, entities, journals, graphs and assistants that this role may read.
 * @param known the lags of all subscriptions, if the caller has read them
 */
export async function waitingWork(mesh: Mesh, known?: readonly TopicLag[]): Promise<WaitingWork[]> {
  const session = sessionOf(mesh);
  const lags = (known ?? (await everyLag(mesh))).filter(({ replacedBy }) => !replacedBy);
  const queues = await queuedSubjects(session);
  const runs = new Map(queues.size > 0 ? await hostReports(session) : []);
  const hosted = { runs, asleep: restsOf(runs).resting };
  const sources = [
    ...lags
      .filter(({ pending, ackPending }) => pending + ackPending > 0)
      .map((lag) => ({ name: lag.subscription, lag })),
    ...[...queues.keys()]
      .filter((name) => !lags.some(({ subscription }) => subscription === name))
      .map((name) => ({ name, lag: undefined })),
  ];
  const found = await mapConcurrently(sources, AT_ONCE, async ({ name, lag }) => {
    const survey =
      lag && !lag.agent
        ? await surveyNamed(mesh, lag)
        : await surveyTasks(session, name, queues.get(name) ?? [], hosted, lag);
    const source = { kind: lag ? "event" : "task", name, topic: lag?.topic } as const;
    return waitsOf(source, survey, holdOf(session, name, lag));
  });
  for (const { halt, survey, ...source } of await surveyProcesses(mesh))
    found.push(waitsOf(source, survey, halt && holdBy(halt, "halted")));
  return found.flat().toSorted((a, b) => b.count - a.count);
}

function waitsOf(source: WorkSource, survey: Survey, hold: Hold | undefined): WaitingWork[] {
  const { isPartial = false } = survey;
  return sharesOf(survey, hold?.reason).map((share) => {
    const command = hold?.command ?? commandFor(share.reason, source);
    const remedy = remedyFor(share.reason, source);
    return Object.assign({ remedy, command, isPartial }, source, share);
  });
}

async function everyLag({ topics }: Mesh): Promise<TopicLag[]> {
  const all = (await topics().catch(ignoring("UNAUTHORIZED"))) ?? [];
  const lags = all.map(({ topic }) => topics.lag(topic).catch(ignoring("UNAUTHORIZED")));
  return (await Promise.all(lags)).flatMap((some) => some ?? []);
}

/** The hosts of an isolated agent listen under its own subjects, so the question goes to each stream's hosts. */
function hostReports({ tasks }: Session): Promise<[string, HostReport][]> {
  return tasks.inAllStreams(async ({ runtime }) => [...(await runningTasks(runtime))]);
}

/** The subjects of the open tasks, by `agent.capability`. */
async function queuedSubjects(session: Session): Promise<Map<string, string[]>> {
  const listing = session.tasks.inAllStreams(async ({ js, store, runtime }) => {
    const all = runtime.subjects.task("*", "*", "*", "*", "*");
    return (await noneWithoutStream(js.subjects(store.tasks, all))) ?? [];
  });
  const isAllowed = withinLimits(session.requireOpen());
  const subjects = ((await listing.catch(ignoring("UNAUTHORIZED"))) ?? []).filter((subject) => {
    const address = addressOf(subject);
    // These queues hold only retries of dead letters, and the registry does not list their hosts.
    if (isTopicAgent(address.agent) || isFailedWorkAgent(address.agent)) return false;
    const isTask = LANE_PRIORITIES.includes(address.priority) || isDueLater({ subject });
    return isTask && isAllowed(address);
  });
  return Map.groupBy(subjects, (subject) => nameOf(addressOf(subject)));
}

/** Finds the operator's order that holds all work of a queue or a subscription. */
function holdOf(session: Session, name: string, lag: TopicLag | undefined): Hold | undefined {
  const { halts } = session.requireOpen();
  const [agent = "", capability] = name.includes(".") ? name.split(".") : [];
  const halt = halts.of(agent, capability);
  const order = halt ?? (agent ? halts.pauseOf(agent, capability!) : undefined);
  if (order) return holdBy(order, halt ? "halted" : "paused");
  return lag?.paused ? { reason: "paused" } : undefined;
}

function holdBy(order: Halt, reason: Hold["reason"]): Hold {
  const verb = reason === "halted" ? "resume" : "queue resume";
  return { reason, command: `plexus ${verb} ${order.agent ? nameOf(order) : "--all"}` };
}

/** Divides open work among the reasons for which it waits. */
function sharesOf(survey: Survey, hold: WaitingReason | undefined): Share[] {
  const { open, running, stated, isLate, hasHost } = survey;
  const stop = hold ?? (hasHost ? undefined : "no host");
  if (stop) return open > running ? [{ reason: stop, count: open - running }] : [];
  // The untried work will meet a failure too if all hosts fail, or if more tasks wait after it than run.
  const least = survey.rest === "retry" ? 0 : running;
  const shared = [...Map.groupBy(stated, ({ reason }) => reason)]
    .filter(([reason, some]) => SHARED.has(reason) && some.length >= least)
    .toSorted(([, a], [, b]) => b.length - a.length)[0]?.[1][0];
  const rest = shared?.reason ?? survey.rest;
  const others = open - sum(stated) - (SHARED.has(rest) ? 0 : running);
  const all = others > 0 ? [...stated, { reason: rest, count: others }] : stated;
  return [...Map.groupBy(all, ({ reason }) => reason)]
    .map(([reason, some]) => ({ reason, count: sum(some), error: some[0]!.error }))
    .filter(({ reason, count }) => !ORDINARY.has(reason) || isLate || count >= LATE.count);
}

async function surveyTasks(
  session: Session,
  name: string,
  subjects: readonly string[],
  { runs, asleep }: { runs: ReadonlyMap<string, HostReport>; asleep: ReadonlySet<string> },
  lag: TopicLag | undefined,
): Promise<Survey> {
  const [agent = "", capability = ""] = name.split(".");
  const { js, store, runtime } = session.tasks.services(agent);
  const read = async (some: string[]) =>
    (await Array.fromAsync(js.lastPages(store.tasks, some))).flat();
  const listener = lag && (await new ListenerControl(session).read(lag.topic, name));
  const keys = [...(listener?.position.keys.values() ?? [])];
  const ofTask = new Map(keys.map(({ task, events }) => [task?.id, events.length]));
  const stated: Share[] = [];
  let [running, resting] = [0, 0];
  /** Adds a task, together with the events that wait behind it. */
  const state = (id: string, reason: WaitingReason, error?: Share["error"]) =>
    stated.push({ reason, count: ofTask.get(id) ?? 1, error });

  const delayed = subjects.filter((subject) => isDueLater({ subject }));
  const untaken: string[] = [];
  for (const subject of subjects.filter((one) => !isDueLater({ subject: one }))) {
    const run = runs.get(taskId({ subject }));
    if (run === undefined) untaken.push(subject);
    else if (run.reason) state(run.task, run.reason, run.waitsFor);
    else if (asleep.has(run.task)) resting += ofTask.get(run.task) ?? 1;
    else running++;
  }
  const messages = await read([...delayed.slice(0, READ.delayed), ...untaken.slice(0, READ.due)]);
  let [oldestAt, restsAtBroker] = [Infinity, false];
  for (const message of messages) {
    const { waitsFor, dueAt } = waiting(message);
    if (dueAt === undefined) oldestAt = Math.min(oldestAt, message.storedAt);
    if (!isDueLater(message)) continue;
    // A task that is scheduled, sleeps or waits for a child does what its program says.
    const reason = reasonOf(message);
    if (waitsFor === undefined || reason === undefined) {
      resting += ofTask.get(taskId(message)) ?? 1;
      restsAtBroker = true;
      continue;
    }
    const error = await inWords(runtime.personalKeys, agent, waitsFor);
    state(taskId(message), reason, error);
  }
  const queued = new Set(subjects.map((subject) => taskId({ subject })));
  for (const { task } of lag?.givenUp ? keys : [])
    if (task?.successor !== undefined && !queued.has(task.id)) state(task.id, "dead letter");

  const unread = Math.max(0, delayed.length - READ.delayed);
  const isPartial = restsAtBroker && unread > 0;
  const open = lag ? lag.pending + lag.ackPending : subjects.length;
  const hosts = lag
    ? listeningHosts(runtime, agent, capability, lag.topic)
    : runtime.directory.candidates(agent, capability);
  const isFailing = hosts.length > 0 && hosts.every(({ info }) => info.failing?.[capability]);
  const lacksSlots = untaken.length > 0 || !lag;
  const waitedMs = lag?.stalledMs ?? (await store.clock.now()) - oldestAt;
  return {
    open: open - resting - (isPartial ? unread : 0),
    running,
    stated,
    rest: isFailing ? "retry" : lacksSlots ? "too few hosts" : "slow handler",
    isLate: waitedMs > LATE.ms,
    // An entity's host takes the retries of its commands, which are no capability of it.
    hasHost:
      hosts.length > 0 ||
      (capability === "command" && runtime.directory.offeredBy(agent).length > 0),
    isPartial,
  };
}

async function surveyNamed(mesh: Mesh, lag: TopicLag): Promise<Survey> {
  const { topic, subscription, pending, ackPending, oldestMs, lastActive = 0 } = lag;
  const stuck = ackPending > 0 ? await mesh.topics.stuck(topic, subscription) : [];
  const stated = stuck.flatMap(({ waitsFor: reason, reason: error, waiting: behind }): Share[] =>
    reason && error ? [{ reason, count: behind + 1, error }] : [],
  );
  // The registry does not list subscribers, but a live one takes an event at once.
  const hasHost =
    ackPending > 0
      ? await sessionOf(mesh).topics.named.hasMember(topic, subscription)
      : Date.now() - lastActive < LATE.ms;
  return {
    open: pending + ackPending,
    running: hasHost ? Math.max(0, ackPending - stated.length) : 0,
    stated,
    rest: lag.runnable > ackPending ? "too few hosts" : "slow handler",
    isLate: oldestMs > LATE.ms,
    hasHost,
  };
}
