import {
  MeshError,
  allowUnhandled,
  isMeshError,
  type ErrorCode,
  type FollowUp,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";

/** The name by which `plexus dlq retry --run` lets a refused send go on. */
export const CHANGED_SENDS = "changed-sends";

/** How long a new send waits for a parallel branch to come to the next unused record. */
const BRANCHES_MS = 2_000;

/** How an operator lets a refused send go on. Only a task's retry takes `--run`. */
const WAIVERS = {
  option: ` To send it without a deploy: plexus dlq retry <id> --run ${CHANGED_SENDS} --yes`,
  retry: " If you retry the work as it is, it is sent.",
  none: "",
};
export type Waiver = keyof typeof WAIVERS;

/** A send that fails with one of these may have acted all the same. */
const UNDECIDED: ReadonlySet<ErrorCode> = new Set([
  "TIMEOUT",
  "DEADLINE_EXCEEDED",
  "AGENT_LOST",
  "CANCELED",
  "NOT_CONNECTED",
  "STREAM_GAP",
]);

/** True for an error that leaves open whether its send has taken effect. */
export function isUndecided(error: unknown): boolean {
  return isMeshError(error) && UNDECIDED.has(error.code);
}

export function branchesMs(deadlineMs = Infinity): number {
  return Math.min(BRANCHES_MS, (deadlineMs - nowMs()) / 2);
}

export function changedSend({ name, cure }: Pick<FollowUp<unknown>, "name" | "cure">, how: Waiver) {
  const text = `"${name}" has no id, and its content differs from what an earlier execution has sent to the same target. It may be a repeat, so it was not sent. ${cure} Take a value that changes, such as the time, from an effect. A retry then sends the new content, and repeats no equal send.`;
  return refusal(text + WAIVERS[how]);
}

export function doubtfulSend({ name }: Pick<FollowUp<unknown>, "name">, how: Waiver) {
  const text = `An earlier execution has sent "${name}", and nothing tells whether it has taken effect. So it was not sent again. Check that at its receiver.`;
  return refusal(text + WAIVERS[how]);
}

function refusal(text: string): MeshError {
  const error = new MeshError("INVALID_CONTRACT", text, { retryable: false });
  allowUnhandled(error);
  return error;
}
