import { type ReplyEntry, type TurnRequest, afterPause } from "@plexus/core";
import type { JobRecord } from "./jobs.ts";
import type { RunningTurn } from "./running-turn.ts";
import { noticeEffect } from "./transcript.ts";

/** From these times in ms on, a wake-up follows a wait, and not just work. An assistant's job only waits for its model. */
const LONG_WAIT_MS = { reminder: 750, tool: 60_000, capability: 60_000, assistant: Infinity };

/** The notice for the user and the model when a message has used up its wake-ups or its jobs. */
export const LIMIT_REACHED =
  "The limit of background work for one message has been reached, so no further job was started. Send a new message to go on.";

/** The request of the turn that a job's result starts. A long wait renews the default limits, but no budget that the user has set. */
export function requestOfWakeUp({ job, work }: JobRecord): TurnRequest {
  const {
    chain,
    cycle = { tree: work!.turn, wakeUps: 0, quick: 0 },
    ...rest
  } = work!.request ?? {};
  const waitedMs = job.dueAt ? job.dueAt - job.askedAt : job.endedAt! - job.startedAt!;
  const wakeUps = cycle.wakeUps + 1;
  const left = chain?.hopsLeft !== undefined && { hopsLeft: Math.max(0, chain.hopsLeft - 1) };
  if (job.status === "completed" && waitedMs >= LONG_WAIT_MS[job.kind]) {
    const fresh = { tree: `${work!.turn}-${job.id}`, wakeUps, quick: 0 };
    const paid = chain?.payer ? { ...left, payer: chain.payer } : left;
    const kept = chain?.cascade ? { ...paid, cascade: afterPause(chain.cascade) } : paid;
    return { ...rest, ...(kept && { chain: { hops: 0, trail: [], ...kept } }), cycle: fresh };
  }
  const counted = { ...cycle, wakeUps, quick: cycle.quick + 1 };
  return { ...rest, ...(chain && { chain: { ...chain, ...left } }), cycle: counted };
}

/** The reply that tells the user of a reached limit, which the model may have kept to itself. */
export function limitNotice(
  turn: RunningTurn,
): (Pick<ReplyEntry, "text"> & { readonly effect: string }) | undefined {
  const steps = [...turn.earlier, turn].flatMap((part) => part.steps);
  const isReached = steps.some(
    (one) => one.type === "tool-result" && one.userText === LIMIT_REACHED,
  );
  return isReached ? { text: LIMIT_REACHED, effect: noticeEffect("limit") } : undefined;
}
