import {
  ASSISTANT_PREFIX,
  isMeshError,
  isToken,
  isTransient,
  settledWithin,
  type RemoteWork,
} from "@plexus/core";
import { PartnerRights, type Mesh } from "@plexus/mesh";
import type { Source } from "../client/source.ts";
import { ownJobs, remoteWorkOf } from "../log/jobs.ts";
import { isReused, readState, type ConversationState } from "../log/state.ts";
import { messagesOf, openCalls } from "../log/transcript.ts";
import { askingTurn } from "./callers.ts";
import { orRequest } from "./cancel-requests.ts";
import { openTasks } from "./capabilities.ts";
import { askedBy, deleteAsked, sourceOfJob } from "./colleague.ts";
import { askTool } from "../tool-list.ts";
import type { Scope } from "./labels.ts";

/* Stops and deletions that reach the work below a colleague, even if that colleague has no host. */

/** The time in ms that a colleague gets to end its own jobs, before this process ends them in its place. */
const ANSWER_MS = 2_000;

/** Cancels the task of a job, or stops or deletes its conversation. */
export async function endRemoteWork(
  mesh: Mesh,
  thread: string,
  { task, taskAgent, assistant, conversation }: Omit<RemoteWork, "key">,
  how: "stop" | "delete",
): Promise<void> {
  try {
    if (task) await mesh.tasks.get(task, taskAgent ? { agent: taskAgent } : {}).cancel();
  } catch (error) {
    if (!isMeshError(error, "NO_TASK")) throw error;
  }
  if (!assistant || !conversation) return;
  const child = sourceOfJob(mesh, thread, { assistant, conversation });
  await withWorkBelow(child, how === "delete" ? deleteAsked(child) : close(child), how);
}

/** Stops the work that one turn has asked of a colleague in the foreground. Rejects if the stop has to be repeated. */
export function stopAsked(child: Source, asked: string): Promise<void> {
  return withWorkBelow(child, child.sendCommand("stop", { asked }), "stop", { asked });
}

/** Deletes the conversation with a colleague that was asked in the foreground. */
export function deleteColleague(
  child: Source,
  erasure: { command?: string; upTo: number },
): Promise<void> {
  return withWorkBelow(child, deleteAsked(child, erasure), "delete", erasure);
}

/** Waits for the command that ends a colleague's work. If the colleague does not answer, this process ends the work below it. */
async function withWorkBelow(
  child: Source,
  ending: Promise<unknown>,
  how: "stop" | "delete",
  scope: Scope = {},
): Promise<void> {
  const succeeds = ending.then(
    () => true,
    () => false,
  );
  // The assistant has no host or is halted. The work below it runs elsewhere, and reading its state needs no host.
  const tryBelow = async (): Promise<boolean> => {
    try {
      const state = readState(await child.store.read(child.thread));
      const ends = await Promise.allSettled(endWorkBelow(child, state, how, scope));
      return ends.every(({ status }) => status === "fulfilled");
    } catch (error) {
      return !isTransient(error); // the command reports its own error
    }
  };
  const isAbsent = () => child.mesh.agents.list(ASSISTANT_PREFIX + child.assistant).length === 0;
  let isDone = false;
  // A dead host stays listed for a while. The user's stop has returned, so no queued task may begin if this process dies during the wait.
  if (how === "stop" && !isAbsent()) void tryBelow();
  for (let isLast = false, waitMs = isAbsent() ? 0 : ANSWER_MS; !isLast; waitMs = ANSWER_MS) {
    isLast = await settledWithin(ending, waitMs);
    if (isLast && (await succeeds)) return;
    isDone = await tryBelow();
    isLast ||= isDone;
  }
  // A colleague that returns asks whether its turn is still wanted, so only the work below it needs the stop to be repeated.
  if (scope.asked === undefined || !isDone || !isAbsent()) await ending;
}

function endWorkBelow(
  { mesh, assistant: home, thread }: Source,
  state: ConversationState,
  how: "stop" | "delete",
  { asked, upTo }: Scope,
): Promise<unknown>[] {
  const { turn, messages, colleagues = [], title, deletedAt = 0 } = state;
  if (isReused(state, upTo) || (asked !== undefined && askingTurn(turn) !== asked)) return [];
  const jobs = ownJobs(state).filter(({ work }) => asked === undefined || work!.turn === turn!.id);
  const calls = turn ? openCalls(turn) : [];
  const speaker = turn?.speaker ?? home;
  const names = colleaguesOf(calls).filter((name) =>
    mayExist(mesh, speaker, ASSISTANT_PREFIX + name),
  );
  if (how === "delete") {
    const said = [...messages, ...(turn ? messagesOf(turn) : [])];
    names.push(
      ...colleagues,
      ...colleaguesOf(said.flatMap((one) => (one.role === "tool" ? one.results : []))),
    );
  }
  const endColleague = (name: string): Promise<void> => {
    const below = askedBy(mesh, { home, thread }, name);
    // A colleague that is deleted already has begun its next generation.
    const own = { upTo: title === undefined ? Math.max(0, deletedAt - 1) : deletedAt };
    const input = how === "stop" ? { asked: turn!.id } : own;
    const end = async (): Promise<void> => {
      // The name of an ordinary tool may look like that of a colleague.
      if (!(await below.store.summary(below.thread))) return;
      await (how === "stop" ? stopAsked(below, turn!.id) : deleteColleague(below, own));
    };
    return orRequest(end, mesh, ASSISTANT_PREFIX + name, {
      thread: below.thread,
      command: how,
      input,
    });
  };
  const endWork = (work: Omit<RemoteWork, "key">): Promise<void> => {
    const end = () => endRemoteWork(mesh, thread, work, how);
    const { task, taskAgent, assistant, conversation } = work;
    if (task && taskAgent) return orRequest(end, mesh, taskAgent, task);
    if (!assistant || !conversation) return end();
    const below = sourceOfJob(mesh, thread, { assistant, conversation });
    const command = how === "stop" ? "closeJob" : how;
    return orRequest(end, mesh, ASSISTANT_PREFIX + assistant, {
      thread: below.thread,
      command,
      input: null,
    });
  };
  const agents = calls.flatMap(({ name }) => absentAgentsOf(mesh, speaker, name));
  const tasks = turn ? openTasks(mesh, { home, thread, state, turn }, agents) : [];
  return [
    ...[...jobs.flatMap(remoteWorkOf), ...tasks].map(endWork),
    ...Array.from(new Set(names), endColleague),
  ];
}

/** The agents without a host that a tool may belong to. The registry does not list them, but a tool's name begins with its agent's. */
function absentAgentsOf(mesh: Mesh, assistant: string, tool: string): string[] {
  const names = Array.from(tool.matchAll(/_/g), ({ index }) => tool.slice(0, index)).filter(
    isToken,
  );
  const isKnown =
    tool.startsWith(askTool("")) || names.some((name) => mesh.agents.list(name).length > 0);
  return isKnown ? [] : names.filter((name) => mayExist(mesh, assistant, name));
}

/** An ordinary tool's name may look like a partner's. A request to a partner that no role hosts or uses would be repeated in vain. */
function mayExist(mesh: Mesh, assistant: string, partner: string): boolean {
  return (
    mayUse(mesh, assistant, partner) ||
    new PartnerRights(mesh).hostRoles(partner, partner).length > 0
  );
}

/** False if roles host the assistant, and none of them may send to this agent or entity. */
export function mayUse(mesh: Mesh, assistant: string, partner: string): boolean {
  const roles = new PartnerRights(mesh).hostRoles(ASSISTANT_PREFIX + assistant, partner);
  return roles.length === 0 || roles.some(({ maySend }) => maySend);
}

/** The colleagues that these calls ask, going by the names of their tools. */
export function colleaguesOf(calls: readonly { readonly name: string }[]): string[] {
  const prefix = askTool("");
  return calls.flatMap(({ name }) => (name.startsWith(prefix) ? name.slice(prefix.length) : []));
}

async function close(source: Source): Promise<void> {
  const last = await source.store.summary(source.thread);
  if (last && last.state !== "canceled") await source.sendCommand("closeJob", null);
}
