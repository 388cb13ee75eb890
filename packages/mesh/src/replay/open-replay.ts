import { setTimeout as sleep } from "node:timers/promises";
import {
  MeshError,
  RECORDS,
  allowedUntil,
  didYouMean,
  isDoubtful,
  isTransient,
  settledWithin,
  toMeshError,
  toMs,
  type Duration,
  type WorkOutcome,
} from "@plexus/core";
import { nowMs } from "../base/clock.ts";
import type { ConnectOptions } from "../connect-options.ts";
import { QUESTION_BUCKET } from "../durable/questions/notes.ts";
import {
  OpenWorkReader,
  isAbandoned,
  type FittingTask,
  type OpenWork,
  type Release,
} from "../durable/releases/open-work.ts";
import { cancelLinksOf, type CancelLink } from "../durable/tasks/cancel-links.ts";
import { HISTORY, parseHistory } from "../durable/tasks/message.ts";
import { EffectRecords } from "../durable/records/effect-records.ts";
import { emittedIn } from "../durable/tasks/workers/task-outbox.ts";
import { invalidOutput } from "../messaging/calls/handler-success.ts";
import type { Served } from "../messaging/calls/served-call.ts";
import { assertSameIsolation } from "../runtime/isolation.ts";
import { sessionOf } from "../session-of.ts";
import type { Session } from "../session.ts";
import { DroppedCreation } from "../transport/connection/read-only.ts";
import { OpenTask } from "./open-task.ts";
import { pretendInbox } from "./pretended-inbox.ts";
import { CONTINUES, hasCaughtUp, judge, type OpenVerdict, type Waits } from "./open-verdict.ts";
import { CLOSE_MS, ReplayMesh, type Hosting } from "./replay-mesh.ts";

/** The verdict on a task or an event, which waits in the `queue` named `agent.capability`. */
export type OpenFinding = OpenVerdict & { readonly queue: string; readonly id: string };

/** The outcome of trying a program on open work. */
export interface OpenTrial {
  /** The agents whose work was looked at. */
  readonly agents: string[];
  readonly open: number;
  readonly tried: number;
  /** Has no entry for work that simply continues. */
  readonly findings: OpenFinding[];
  /** Where the program has stopped loading, if that was before its end. */
  readonly stoppedAt: string | undefined;
}

interface TrialOptions {
  /** Default: all agents that the program hosts, and all their capabilities. */
  readonly agent: string | undefined;
  readonly capability: string | undefined;
  readonly limit: number;
  readonly timeout: Duration;
  /** The agents that other programs of the same release host. */
  readonly others: readonly string[];
  readonly signal: AbortSignal;
  /** Awaited after the program has loaded, and before its first handler runs. */
  readonly afterLoad?: () => Promise<void>;
}

type Taker = Pick<Served, "name" | "capability" | "handler">;

const AT_ONCE = 32;
const LOOK_MS = 10;
/** After one branch has stopped, the others get this long to come to their next record. */
const QUIET_MS = 1_000;

/**
 * @internal Tries a program's handlers on the open work of its agents, for `plexus replay --open`.
 * From then on, this process cannot connect for real.
 * @param start loads the program
 */
export async function replayOpenWork(
  connecting: ConnectOptions,
  start: () => Promise<unknown>,
  options: TrialOptions,
): Promise<OpenTrial> {
  const mesh = await ReplayMesh.open(connecting, options.agent);
  const session = sessionOf(mesh);
  try {
    const hostings = await mesh.loadAll(start, toMs(options.timeout));
    mesh.assertSamePlace();
    await options.afterLoad?.();
    const agents = hostings.map(({ contract }) => contract.name);
    const trials = new Trials(mesh, { ...options, others: [...options.others, ...agents] });
    await trials.readInbox();
    for (const hosting of hostings) await trials.tryAgent(hosting);
    const { open, tried, findings } = trials;
    return { agents, open, tried, findings, stoppedAt: mesh.stoppedAt };
  } finally {
    await settledWithin(session.close(), CLOSE_MS);
  }
}

class Trials {
  open = 0;
  tried = 0;
  readonly findings: OpenFinding[] = [];
  readonly #mesh: ReplayMesh;
  readonly #session: Session;
  readonly #options: TrialOptions;
  /** The questions that each task has waited for. A posted question has no cancel link. */
  readonly #awaited = new Map<string, CancelLink[]>();

  constructor(mesh: ReplayMesh, options: TrialOptions) {
    this.#mesh = mesh;
    this.#session = sessionOf(mesh);
    this.#options = options;
    pretendInbox(this.#session.questionNotes);
  }

  async readInbox(): Promise<void> {
    const { trust, questionNotes } = this.#session;
    const scope = `bucket:${QUESTION_BUCKET}`;
    if (trust && allowedUntil(trust.directory, trust.principal.role, scope, "read") < Date.now())
      return;
    await questionNotes.refresh();
    for (const { id, readers = [] } of questionNotes.all)
      for (const task of readers)
        this.#awaited.getOrInsertComputed(task, () => []).push(`question-${id}`);
  }

  async tryAgent({ contract, handlers }: Hosting): Promise<void> {
    const { capability: only, limit, signal } = this.#options;
    const { name, capabilities } = contract;
    if (only !== undefined && !capabilities[only]?.durable) {
      const near = capabilities[only] ? "" : didYouMean(only, Object.keys(capabilities));
      throw new MeshError(
        "INVALID_INPUT",
        `The program has no listener or durable capability ${name}.${only}.${near}`,
      );
    }
    // A role that hosts only calls has no right to the streams of tasks.
    if (this.#session.trust && !Object.values(capabilities).some(({ durable }) => durable)) return;
    assertSameIsolation(this.#session.requireOpen(), name);
    const release = { contract, tasks: this.#session.tasks.services(name), session: this.#session };
    const reader = new OpenWorkReader(release, { limit, only });
    const all = reader.read();
    const work = async (): Promise<void> => {
      for await (const one of all) {
        signal.throwIfAborted();
        if (one.is === "left" && this.#hasOtherHost(release, one.queue)) continue;
        const found = await this.#try(release, handlers, one).catch(unjudged);
        this.open++;
        this.tried++;
        if (found.verdict !== "continues" && !(await hasEnded(release, one)))
          this.findings.push({ ...found, queue: one.queue, id: one.id });
      }
    };
    await Promise.all(Array.from({ length: AT_ONCE }, work));
    this.open += reader.skipped;
  }

  #hasOtherHost(release: Release, queue: string): boolean {
    const [agent = ""] = queue.split(".");
    if (agent === release.contract.name) return false;
    return this.#options.others.includes(agent) || !isAbandoned(release, queue);
  }

  async #try(
    release: Release,
    handlers: Hosting["handlers"],
    work: OpenWork,
  ): Promise<OpenVerdict> {
    const { contract, tasks } = release;
    if (work.is === "left")
      return {
        verdict: "fails",
        why: `The task waits for ${work.queue}, which the new code does not host.`,
      };
    if (work.is !== "fitting") {
      if (work.is === "unreadable")
        return { verdict: "unjudged", why: `It cannot be read: ${work.why}` };
      return { verdict: "fails", why: `The input does not fit the schema: ${work.why}` };
    }
    const { task, capability: name, id } = work;
    const handler = handlers[name];
    if (handler === undefined)
      return { verdict: "fails", why: `The program has no handler ${name}.` };
    if (task === undefined) return CONTINUES;
    // The task may be running. In this order, no wait is read without the records before it.
    const waits = this.#waitsOf(id, await cancelLinksOf(tasks, id));
    const records = await EffectRecords.ofTask(tasks, id, task.key);
    // Work that has left no trace may not have begun, and a replay must not be the first to run it.
    if (records.length + waits.questions.length + waits.children.length === 0) return CONTINUES;
    if (emittedIn(records)) return CONTINUES; // its handler has ended
    if (records.some((one) => one.name === RECORDS.inParts || one.name === RECORDS.stopped))
      return { verdict: "unjudged", why: "Its group of events is handled in parts." };
    const capability = contract.capabilities[name]!;
    const hosted = { contract, capability, mesh: this.#mesh };
    const tried = new OpenTask(this.#session, hosted, task, records);
    try {
      return await this.#run(tried, { name, capability, handler }, task, waits);
    } finally {
      tried.execution.scope.end();
      tried.stopped.resolve();
    }
  }

  #waitsOf(task: string, links: readonly CancelLink[]): Waits {
    const all = [...new Set([...links, ...(this.#awaited.get(task) ?? [])])];
    const questions = all.filter((link) => link.startsWith("question-"));
    const noteOf = (link: string) => this.#session.questionNotes.of(link.slice("question-".length));
    const open = questions.filter((link) => !noteOf(link)?.closed);
    return { children: all.filter((link) => link.startsWith("child-")), questions, open };
  }

  async #run(tried: OpenTask, taker: Taker, task: FittingTask, waits: Waits): Promise<OpenVerdict> {
    const running = Promise.resolve(tried.execution.run(taker.handler, task.input, tried.context));
    const untilMs = nowMs() + toMs(this.#options.timeout);
    const isAtRest = () => {
      if (tried.stops.length === 0) return false;
      return hasCaughtUp(tried, waits) || tried.quietMs > QUIET_MS;
    };
    let outcome: WorkOutcome | undefined;
    do {
      this.#options.signal.throwIfAborted();
      if (nowMs() > untilMs)
        return { verdict: "unjudged", why: "The handler did not come to a wait within --timeout." };
      outcome = await Promise.race([running, sleep(LOOK_MS, undefined)]);
    } while (outcome === undefined && !isAtRest());
    const error = tried.execution.broken ?? (outcome && errorOf(taker, outcome));
    if (error) return judgeError(error, task);
    return judge(tried, waits);
  }
}

/** A task that ends while it is tried loses its questions and its large input, and needs no host. */
async function hasEnded({ tasks }: Release, work: OpenWork): Promise<boolean> {
  const isTask = work.is === "fitting" ? work.task !== undefined : work.is === "unreadable";
  if (!isTask) return false;
  return tasks.store.queued(work.id).then(
    (queued) => queued === undefined,
    () => false, // the finding then stands
  );
}

function errorOf(taker: Taker, outcome: WorkOutcome): MeshError | undefined {
  return "error" in outcome ? outcome.error : invalidOutput(taker, outcome.value);
}

function judgeError(error: MeshError, { message }: FittingTask): OpenVerdict {
  if (isDoubtful(error)) return { verdict: "fails", why: error.message };
  if (parseHistory(message.header(HISTORY)).at(-1)?.message === error.message)
    return { verdict: "notice", why: `The handler fails as in its last attempt: ${error.message}` };
  // These errors are about today's mesh and this process's role, and say nothing of the handler.
  const why = `The handler fails with ${error.code}: ${error.message}`;
  const isOfMesh =
    error.cause instanceof DroppedCreation || isTransient(error, "NO_AGENT", "UNAUTHORIZED");
  return { verdict: isOfMesh ? "unjudged" : "fails", why };
}

function unjudged(error: unknown): OpenVerdict {
  return { verdict: "unjudged", why: `It cannot be tried: ${toMeshError(error).message}` };
}
