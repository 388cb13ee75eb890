import {
  ASSISTANT_PREFIX,
  conversationAt,
  conversationThread,
  isMeshError,
  isTransient,
  sleep,
  type MeshError,
  type Cascade,
} from "@plexus/core";
import { PartnerRights, haltsOf, type Mesh } from "@plexus/mesh";
import { Source } from "../client/source.ts";
import type { InputOf } from "../log/protocol/command-inputs.ts";
import { isEnding } from "../log/deferred.ts";
import { hasEnded, ownJobs } from "../log/jobs.ts";
import { firstPart, type RunningTurn } from "../log/running-turn.ts";
import { readState } from "../log/state.ts";
import { cascadesOf } from "../log/unattended.ts";
import type { TurnContext, TurnOutcome } from "../turn/context/context.ts";
import { labelsOf, onCalledOff } from "./labels.ts";
import { CALLED_OFF } from "./waiting.ts";

/* Work for other assistants stops when one of them is halted, or has called the work off. */

const RETRY_MS = 1_000;

type Conversation = Pick<TurnContext, "home" | "thread" | "state">;

/** The assistants on whose behalf a turn asks a colleague or starts a job. */
export function callersOf(context: TurnContext) {
  const [{ home, turn }, { caller }, labels] = [context, context.state, labelsOf(context)];
  const speakers = [...(caller?.speakers ?? []), ...(turn.speaker ? [turn.speaker] : [])];
  return {
    chain: [...(caller?.chain ?? []), home],
    ...(speakers.length > 0 && { speakers }),
    ...(labels.length > 0 && { labels }),
  };
}

/** The entities of the assistants that a conversation works for. */
export function callingAgents({ caller }: Conversation["state"]): string[] {
  return [...(caller?.chain ?? []), ...(caller?.speakers ?? [])].map(
    (one) => ASSISTANT_PREFIX + one,
  );
}

/** The `HALTED` error with which new work for these assistants has to wait, if one of them is halted. */
export function haltOf(mesh: Mesh, assistants: readonly string[]): MeshError | undefined {
  return assistants.map((name) => haltsOf(mesh).refusal(ASSISTANT_PREFIX + name)).find(Boolean);
}

/** Calls `stop` when a halt cancels the running work of one of these assistants. */
export function onHalt(
  mesh: Mesh,
  assistants: readonly string[],
  stop: (reason: MeshError) => void,
): Disposable {
  const halts = haltsOf(mesh);
  const check = (): void => {
    const reason = assistants.map((name) => halts.stop(ASSISTANT_PREFIX + name)).find(Boolean);
    if (reason) stop(reason);
  };
  return { [Symbol.dispose]: halts.watch(check) };
}

/** Calls `stop`, now or later, once an operator has stopped all of some work's cascades. */
export function onCascadeStop(
  mesh: Mesh,
  cascades: () => (Cascade | undefined)[],
  stop: (reason: MeshError) => void,
): Disposable | undefined {
  if (cascades().includes(undefined)) return undefined;
  const halts = haltsOf(mesh);
  const check = (): void => {
    const [reason, ...others] = cascades().map((one) => halts.stopOf(one));
    if (reason && others.every(Boolean)) stop(reason);
  };
  check();
  return { [Symbol.dispose]: halts.watch(check) };
}

/** The id of the caller's turn that waits for a turn. There is none for a turn that follows an approval, which outlives the asking one. */
export function askingTurn(turn: RunningTurn | undefined): string | undefined {
  const first = turn && firstPart(turn).inputs[0];
  return first?.type === "message" ? first.caller?.turn : undefined;
}

/**
 * Whether a caller at any level has stopped or deleted a conversation's work. A host checks this before it continues inherited work.
 * Rejects while that is unknown.
 * @param own the id of the turn that the work belongs to
 */
export async function isCalledOff(
  mesh: Mesh,
  { home, thread, state }: Conversation,
  own: string | undefined,
  signal?: AbortSignal,
): Promise<boolean> {
  const { caller, turn } = state;
  if (caller === undefined) return false;
  const address = conversationAt(thread);
  const work =
    caller.jobDepth === undefined
      ? { turn: askingTurn(turn?.id === own ? turn : undefined) }
      : { job: address.id };
  const inquiry = { assistant: home, generation: caller.generation ?? 0, ...work };
  const parent = {
    home: caller.chain.at(-1)!,
    thread: conversationThread({ ...address, id: caller.conversation }),
  };
  const source = new Source(mesh, parent.home, parent.thread);
  try {
    // A role gives no right to read the caller's conversation, so its owner has to answer.
    if (new PartnerRights(mesh).role !== undefined)
      return await source.sendCommand("report", { inquiry }, { signal });
    return await hasCalledOff(
      mesh,
      { ...parent, state: readState(await source.store.read(parent.thread)) },
      inquiry,
    );
  } catch (error) {
    if (isTransient(error, "NO_AGENT", "AGENT_LOST", "OVERLOADED", "HALTED", "CANCELED"))
      throw error;
    // A role may lack the right to inquire. A stop that waits for this host arrives within the pause.
    return isMeshError(error, "FORGOTTEN") || sleep(2 * RETRY_MS, signal).then(() => false);
  }
}

/** The caller's side of {@link isCalledOff}. */
export async function hasCalledOff(
  mesh: Mesh,
  parent: Conversation,
  { assistant, generation, turn, job }: InputOf<"inquiry">["inquiry"],
): Promise<boolean> {
  const { state } = parent;
  if (job !== undefined) {
    const record = ownJobs(state).findLast(
      (one) => one.job.conversation === job && one.job.assistant === assistant,
    );
    if (record === undefined) return state.deletedAt !== undefined;
    return hasEnded(record.job) || isCalledOff(mesh, parent, record.work!.turn);
  }
  const isDeleted = state.title === undefined && state.deletedAt !== undefined;
  const isErased = state.erasures?.some(
    (one) => "upTo" in one && one.colleague === assistant && generation <= one.upTo,
  );
  const isStopped = turn !== undefined && (state.turn?.id !== turn || isEnding(state.turn));
  return isDeleted || isErased === true || isStopped || isCalledOff(mesh, parent, turn);
}

/** Aborts an inherited turn that has been called off. The turn waits while its caller cannot say. */
async function confirmWanted(mesh: Mesh, context: TurnContext): Promise<void> {
  const { home, thread, turn, effects } = context;
  const { signal } = effects;
  for (let tries = 0; !signal.aborted; tries++) {
    try {
      if (await effects.resumable(() => isCalledOff(mesh, context, turn.id, signal)))
        effects.abort(CALLED_OFF);
      return;
    } catch (err) {
      if (tries === 0 && !signal.aborted)
        mesh.log.warn(
          { err, assistant: home, conversation: thread },
          `a turn of ${home} waits for a host of its caller`,
        );
      await effects.resumable(() => sleep(RETRY_MS, signal)).catch(() => undefined);
    }
  }
}

/** Executes a turn once none of its callers is halted. A later halt aborts the turn's effects, and its owner takes the turn up again. */
export async function obeyingCallers(
  mesh: Mesh,
  context: TurnContext,
  run: () => Promise<TurnOutcome>,
): Promise<TurnOutcome> {
  const { state, turn, effects, inheritsInput } = context;
  const { caller } = state;
  const abort = (reason: MeshError) => effects.abort(reason);
  using _ = onCascadeStop(mesh, () => cascadesOf(turn), abort);
  if (caller === undefined) return await run();
  const names = [...caller.chain, ...(caller.speakers ?? [])];
  while (haltOf(mesh, names) && !effects.signal.aborted) {
    const passed = (name: string) =>
      haltsOf(mesh).passed(ASSISTANT_PREFIX + name, "", effects.signal);
    await effects.resumable(() => Promise.all(names.map(passed)));
  }
  const labels = caller.labels ? labelsOf(context) : [];
  const calledOff = onCalledOff(mesh, labels, names, () => effects.abort(CALLED_OFF));
  const halts = onHalt(mesh, names, abort);
  try {
    if ((turn.resumed ?? turn.postponed ?? inheritsInput) && !turn.ending)
      await confirmWanted(mesh, context);
    return await run();
  } finally {
    calledOff[Symbol.dispose]();
    halts[Symbol.dispose]();
  }
}
