import { MeshError, assistantContract, settledWithin, type Duration } from "@plexus/core";
import type { Models } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { approvalsBefore } from "@plexus/workflow/questions";
import type { Assistant } from "./assistant.ts";
import { colleagueRewinder } from "./branches/colleagues.ts";
import { copyHandlers } from "./branches/copies.ts";
import { editHandlers } from "./branches/edits.ts";
import { retryTurn } from "./branches/retry.ts";
import { dispatchTurn } from "./handoff/dispatch.ts";
import { judgeForSpeaker } from "./handoff/home-checks.ts";
import { HandoffRunner } from "./handoff/runner.ts";
import { ConversationHost } from "./host/conversation-host.ts";
import { FailedTurns } from "./host/failed-turns.ts";
import { eraseRecordings } from "./host/recordings.ts";
import { turnMetrics } from "./host/turn-metrics.ts";
import { jobHandlers } from "./jobs/commands.ts";
import { Erasures, erasuresOf } from "./jobs/erasures.ts";
import { JobHost } from "./jobs/host.ts";
import { noteServed } from "./jobs/placement.ts";
import { closingJobs } from "./jobs/remote-work.ts";
import { reviewer } from "./jobs/review.ts";
import { framesTopic } from "./log/protocol/frames.ts";
import { shownBy } from "./log/shown.ts";
import { hasCalledOff } from "./team/callers.ts";
import { takeCancelRequests } from "./team/cancel-requests.ts";
import { outputChecker } from "./team/output-check.ts";
import { admitPerson } from "./team/person.ts";
import { checkTeamRights, assertSpeakerRight } from "./team/rights-check.ts";
import { TurnExecutor } from "./team/turn-executor.ts";
import { TitleWriter } from "./team/title-writer.ts";

/** How long a drain waits for titles before it hands over. A later title goes to the next owner, which needs the right `runs`. */
const TITLE_GRACE_MS = 2_000;
const SUCCESSOR_POLL_MS = 250;

/** How a process serves an assistant. */
export interface ServeOptions {
  /** A model client with your groups, fallbacks and budgets. The assistant's `model` then names a group. Default: a client for `model`. */
  readonly llm?: Models;
  /** How long an unresponsive process keeps its conversations before another process takes over. At least 500 ms. Default 5 s. */
  readonly lease?: Duration;
  /** Share of the conversations relative to other processes. Default 1. */
  readonly weight?: number;
  /** How long a drain waits for the model calls and tools that have begun. Default 5 min. */
  readonly drainTimeout?: Duration;
}

/** The handle that `serve` returns. The process owns a share of the conversations until you drain the handle or close the mesh. */
export interface ServedAssistant extends AsyncDisposable {
  /** Hands the conversations over to other hosts: idle ones at once, the others when their model call or tool calls have ended. */
  drain(): Promise<void>;
}

/**
 * Holds a share of an assistant's conversations in this process. Call it in as many processes as you like: each conversation has one
 * owner among them, and another one continues its turn when that owner dies or drains.
 *
 * @example
 * ```ts
 * import { connect, shutdownSignal } from "plexus";
 * import { assistant, serve } from "plexus/assistant";
 *
 * const support = assistant("support", { instructions: "You help the customers of a shop." });
 *
 * await using mesh = await connect();
 * await using served = await serve(mesh, support);
 * await shutdownSignal();
 * ```
 */
export async function serve(
  mesh: Mesh,
  assistant: Assistant,
  options: ServeOptions = {},
): Promise<ServedAssistant> {
  if (assistant?.kind !== "assistant") {
    const text = 'serve() takes a mesh and an assistant: serve(mesh, assistant("support", { … })).';
    throw new MeshError("INVALID_CONTRACT", text);
  }
  const { llm, lease, ...hosting } = options;
  const { name, description, forgettable = false, protection } = assistant;
  await using opened = new AsyncDisposableStack();
  const jobs = new JobHost(mesh, assistant);
  const executor = opened.use(await TurnExecutor.open(mesh, assistant, jobs.equip, llm));
  const { team, models } = executor;
  const titles = new TitleWriter(mesh, assistant, executor);
  const erasures = new Erasures(mesh, name);
  const shown = shownBy(assistant.show);
  const topic = framesTopic(name);
  const contract = assistantContract(name, {
    forgettable,
    ...(protection && { protection }),
    ...(description && { description }),
    ...(lease !== undefined && { lease }),
  });
  await checkTeamRights(mesh, assistant);
  const hosted = await mesh.hostThreads(
    contract,
    (store) => {
      noteServed(mesh, name, store);
      const failures = opened.use(new FailedTurns(mesh, assistant, () => host.handlers));
      const host: ConversationHost = new ConversationHost({
        assistant,
        store,
        approvalsBefore: (thread, deletedAt) =>
          approvalsBefore(mesh.threads(contract), thread, deletedAt),
        runTurn: (context) => dispatchTurn(mesh, assistant, executor, context),
        failures,
        afterTurn: titles.afterTurn,
        review: reviewer(jobs, erasures),
        observe: closingJobs(mesh, turnMetrics({ mesh, assistant })),
        handoffRunner: new HandoffRunner(
          { mesh, name, colleagues: team.colleagues, shown, runTurn: executor.run },
          store,
        ),
        erasuresOf: (state, command) => erasuresOf(state, command, team.colleagues),
        deleted: async (thread, parts) => {
          titles.cancel(thread);
          // A colleague without a host must not keep the other work from ending.
          const [pending] = await Promise.all([
            erasures.begin(thread, parts),
            eraseRecordings(mesh, models, name, thread),
          ]);
          return pending;
        },
        moreHandlers: (access) => ({
          retry: (input, call) => retryTurn(access, input, call),
          ...copyHandlers(access, assistant, mesh.log, mesh),
          ...jobHandlers(mesh, access, name),
          ...editHandlers(assistant, access, colleagueRewinder(mesh, name, team.colleagues)),
        }),
        hasCalledOff: (thread, state, work) =>
          hasCalledOff(mesh, { home: name, thread, state }, work),
        checkOutput: outputChecker(mesh, assistant),
        admitPerson: (thread, about) => admitPerson(mesh, assistant, thread, about),
        admitSpeaking: (home) => assertSpeakerRight(mesh, home),
        judge: (check, turn, call) => judgeForSpeaker({ mesh, assistant }, check, turn, call),
        forwardAnswer: team.forwardAnswer.bind(team),
        // Publish errors are ignored: readers notice a lost frame, and fetch its content.
        publish: (thread, frame) =>
          void mesh.publish(topic, { thread, frame }).catch(() => undefined),
      });
      opened.use(takeCancelRequests(mesh, name, host.handlers));
      return host;
    },
    hosting,
  );
  const own = opened.move();
  const drain = async (): Promise<void> => {
    const titled = titles.drain();
    const finished = Promise.all([titled, jobs.drain()]);
    // Titles, results and stops need an owner, so the last host keeps its conversations until its own work has ended.
    let isFinished = false;
    const settled = Promise.allSettled([finished]).then(() => (isFinished = true));
    const isNeeded = () =>
      !isFinished && !mesh.closed && mesh.agents.list(contract.name).length <= 1;
    while (isNeeded()) await settledWithin(settled, SUCCESSOR_POLL_MS);
    await settledWithin(titled, TITLE_GRACE_MS);
    await Promise.all([finished, hosted.drain()]);
    await own.disposeAsync();
  };
  await jobs.start(options.drainTimeout).catch(async (error: unknown) => {
    await drain();
    throw error;
  });
  return { drain, [Symbol.asyncDispose]: drain };
}
