import { toMeshError } from "@plexus/core";
import type { WaitingWork } from "@plexus/mesh";
import { note, oneLine, plural } from "./output.ts";

/** Says how much work waits and why, and what to do about it. */
export function describeWait(work: WaitingWork): { detail: string; remedy: string } {
  const { kind, name, topic, count, isPartial, reason, error, remedy, command } = work;
  const amount = plural(count, kind === "failed turn" ? kind : `open ${kind}`);
  const what = topic ? `${amount} of topic ${topic}` : amount;
  const waits =
    kind === "follower"
      ? `Follower ${name} waits at an event`
      : `${name} has ${isPartial ? "at least " : ""}${what}`;
  const why = error ? `${reason} (${error.code}: ${oneLine(error.message)})` : reason;
  return {
    detail: `${waits}: ${why}.`,
    remedy: `${remedy} Next: ${command}`,
  };
}

/** Notes below a table why its work waits. A narrow role may read the table, and not the tasks. */
export async function noteWaits(reading: Promise<readonly WaitingWork[]>): Promise<void> {
  try {
    for (const { detail, remedy } of (await reading).map(describeWait)) note(`${detail} ${remedy}`);
  } catch (error) {
    note(`Why work waits was not checked. ${toMeshError(error).message}`);
  }
}
