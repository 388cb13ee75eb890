import { MeshError, type ThreadCall } from "@plexus/core";
import { branchBackwards, type Placed, type StoredLog } from "../client/backwards.ts";
import { TurnFiles } from "../files/turn-files.ts";
import type { HostAccess } from "../host/conversation-host.ts";
import { withCallsReopened } from "../host/open-calls.ts";
import { resuming, resumptionOf, resumptionOfCalls } from "../host/resumption.ts";
import { WITHHELD } from "../log/branch.ts";
import { INPUTS, parse } from "../log/protocol/command-inputs.ts";
import { ownJobs } from "../log/jobs.ts";
import { postponedCalls } from "../turn/tools/postponed-calls.ts";
import { stateAt } from "./cut.ts";

/** The command `retry`, which takes up the work of a dead letter. It does nothing if that work was deleted, abandoned or done since. */
export async function retryTurn(host: HostAccess, input: unknown, call: ThreadCall): Promise<null> {
  const { turn: id } = parse(INPUTS.retry, input);
  const stored = { store: host.store, thread: call.thread };
  // The letter is stored before the end of its turn.
  if (await host.decide(call, ({ state }) => state.turn?.id === id)) {
    const details = { retryAfterMs: 100 };
    throw new MeshError("OVERLOADED", "The turn has not ended yet.", { details });
  }
  const end = await failureOf(stored, id);
  if (end === undefined) return null;
  const before = await stateAt(stored, end.before);
  const fields = resuming(before.turn!);
  const { withFiles } = new TurnFiles(host.store, call.thread);
  const calls = resumptionOfCalls(before.turn!, postponedCalls(withCallsReopened(before.turn!)));
  const inputs = calls.length > 0 ? calls : await resumptionOf(before, before.turn!, withFiles);
  return host.decide(call, (log) => {
    const { state } = log;
    const isRepeated = [fields, ...calls].some((one) => "id" in one && state.receipts.has(one.id));
    if (isRepeated || (state.deletedAt ?? 0) > end.position) return null;
    const isLast = state.lastTurn === id && !state.turn && state.waiting.length === 0;
    // A refused turn has left the history, so a regeneration would answer the message before it.
    const isKept = state.messages.length > before.messages.length || state[WITHHELD]?.turn === id;
    // A regeneration would not tell the model that a reminder is late.
    const isReminder = ownJobs(state).some(({ failedIn }) => failedIn === id);
    if (isLast && isKept && !isReminder && calls.length === 0)
      log.add({ type: "regenerate", ...fields });
    else for (const entry of inputs) log.add(entry);
    return null;
  });
}

/** Finds the end of a failed turn on the current branch, unless a regeneration has answered in its place. */
async function failureOf(stored: StoredLog, turn: string): Promise<Placed | undefined> {
  const answered = new Set<string | undefined>();
  for await (const entry of branchBackwards(stored)) {
    const { event } = entry;
    if (event.type === "turn-start" && answered.has(event.turn)) answered.add(event.regenerates);
    if (event.type !== "turn-end") continue;
    if (event.status !== "failed") answered.add(event.turn);
    if (event.turn === turn) return answered.has(turn) ? undefined : entry;
  }
  return undefined;
}
