import type { StreamConfig, StreamInfo } from "@nats-io/jetstream";
import { MeshError, type Restore } from "@plexus/core";

const MARK = "plexus.restoring";
/** The metadata key under which a journal's or topic's stream lists its restores, as JSON. */
export const RESTORES = "plexus.restores";
const GAPS = "plexus.gaps";

/** The metadata of the stream that stands in the place of the registry while a mesh is restored. */
export function restoreMark(id: string): Record<string, string> {
  return { [MARK]: id };
}

/** The id of the restore that has marked the stream, if any. */
export function restoreOf({ config }: StreamInfo): string | undefined {
  return config.metadata?.[MARK];
}

/** Throws `INCOMPATIBLE_BROKER`, with the details `"restoring"`, if the stream is the placeholder of an unfinished restore. */
export function assertRestored(info: StreamInfo): void {
  if (restoreOf(info) === undefined) return;
  const text =
    "The mesh is being restored, or its restore was broken off. Wait for plexus restore to end, or repeat it.";
  throw new MeshError("INCOMPATIBLE_BROKER", text, { details: "restoring" });
}

/** The restores that a stream has been through, oldest first. */
export function restoresIn({ metadata }: Pick<StreamConfig, "metadata">): Restore[] {
  return JSON.parse(metadata?.[RESTORES] ?? "[]") as Restore[];
}

/** The sequences that restores have used up without an event, as the last for each first one. */
function gapsIn({ metadata }: Pick<StreamConfig, "metadata">): Record<string, number> {
  return JSON.parse(metadata?.[GAPS] ?? "{}") as Record<string, number>;
}

/** A topic's metadata with one more such gap. */
export function withGap(config: StreamConfig, first: number, last: number): Record<string, string> {
  return { ...config.metadata, [GAPS]: JSON.stringify({ ...gapsIn(config), [first]: last }) };
}

/** Counts the sequences from `first` to `last`, except those that a restore has used up. */
export function eventsBetween(config: Pick<StreamConfig, "metadata">, first: number, last: number) {
  let count = last - first + 1;
  for (const [from, to] of Object.entries(gapsIn(config)))
    count -= Math.max(0, Math.min(last, to) - Math.max(first, Number(from)) + 1);
  return Math.max(0, count);
}

/** A key of the sessions' bucket. A restore stores a removal marker there when it ends them all. */
export const SESSIONS_ENDED = "restored";
