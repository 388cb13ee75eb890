import {
  ASSISTANT_PREFIX,
  MeshError,
  conversationAt,
  conversationThread,
  sleep,
  type AskingAssistant,
} from "@plexus/core";
import { PartnerRights, haltsOf, type Mesh } from "@plexus/mesh";
import { Source } from "../client/source.ts";
import { isEnding } from "../log/deferred.ts";
import { hasEnded, ownJobs } from "../log/jobs.ts";
import { firstPart } from "../log/running-turn.ts";
import { readState } from "../log/state.ts";
import type { TurnContext, TurnOutcome } from "../turn/context.ts";

/* Work for other assistants stops when one of them is halted, or has called the work off. */

/** A stop that waits for a host arrives within this many ms after the host has taken the conversation. */
const PENDING_STOP_MS = 2_000;

/** The assistants on whose behalf a turn asks a colleague or starts a job. */
export function callersOf({ state: { caller }, home, turn }: TurnContext) {
  const speakers = [...(caller?.speakers ?? []), ...(turn.speaker ? [turn.speaker] : [])];
  return { chain: [...(caller?.chain ?? []), home], ...(speakers.length > 0 && { speakers }) };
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

/** Whether the job or the turn that has asked has been stopped or deleted. A host checks this before it continues inherited work. */
export async function isCalledOff(
  mesh: Mesh,
  thread: string,
  caller: AskingAssistant | undefined,
): Promise<boolean> {
  if (caller === undefined) return false;
  // A role gives no right to read the caller's conversation, so let a pending stop arrive first.
  if (new PartnerRights(mesh).role !== undefined) return sleep(PENDING_STOP_MS).then(() => false);
  const address = conversationAt(thread);
  const parent = conversationThread({ ...address, id: caller.conversation });
  const stored = await new Source(mesh, caller.chain.at(-1)!, parent).store
    .read(parent)
    .catch(() => undefined);
  if (stored === undefined) return false;
  const state = readState(stored);
  if (caller.jobDepth === undefined) return state.turn?.id !== caller.turn || isEnding(state.turn);
  const own = ownJobs(state).filter(({ job }) => job.conversation === address.id);
  return own.length > 0 ? own.every(({ job }) => hasEnded(job)) : state.deletedAt !== undefined;
}

/** Executes a turn once none of its callers is halted. A later halt aborts the turn's effects, and its owner takes the turn up again. */
export async function obeyingCallers(
  mesh: Mesh,
  { state: { caller }, thread, turn, effects }: TurnContext,
  run: () => Promise<TurnOutcome>,
): Promise<TurnOutcome> {
  if (caller === undefined) return run();
  const names = [...caller.chain, ...(caller.speakers ?? [])];
  while (haltOf(mesh, names) && !effects.signal.aborted) {
    const passed = (name: string) =>
      haltsOf(mesh).passed(ASSISTANT_PREFIX + name, "", effects.signal);
    await effects.resumable(() => Promise.all(names.map(passed)));
  }
  using _ = onHalt(mesh, names, (reason) => effects.abort(reason));
  // A turn that follows an approval outlives the turn that has asked.
  const [first] = firstPart(turn).inputs;
  const asking = first?.type === "message" ? first.caller : undefined;
  const awaiting = caller.jobDepth === undefined ? asking : caller;
  if (turn.resumed && !turn.ending && (await isCalledOff(mesh, thread, awaiting)))
    effects.abort(new MeshError("CANCELED", "The work was called off."));
  return await run();
}
