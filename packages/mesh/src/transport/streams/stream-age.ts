import type { StreamInfo } from "@nats-io/jetstream";
import type { Streams } from "./streams.ts";

/** The stream metadata key that records whether a prune or an option last set the max age. */
const CHOSEN_BY = "plexus-age";
const NS_PER_MS = 1_000_000;

/** How long a stream keeps its messages, in ms. 0 means forever. */
export function ageMsOf({ config }: StreamInfo): number {
  return config.max_age / NS_PER_MS;
}

/** Whether a message that was stored at this time had reached the max age when `info` was read. */
export function hasExpired(info: StreamInfo, storedAt: number): boolean {
  const ageMs = ageMsOf(info);
  return ageMs > 0 && Date.parse(info.ts!) - storedAt >= ageMs;
}

/** The `by` argument of the last {@link giveAge} call for this stream, or undefined if there was none. */
export function whoseAge({ config }: Pick<StreamInfo, "config">): string | undefined {
  return config.metadata?.[CHOSEN_BY];
}

/** Sets a stream's max age, and records who set it. */
export function giveAge(
  streams: Streams,
  { config }: StreamInfo,
  ageMs: number,
  by: "prune" | "option",
): Promise<void> {
  const max_age = Math.round(ageMs * NS_PER_MS);
  return streams.update(config.name, {
    max_age,
    duplicate_window: Math.min(config.duplicate_window, max_age || Infinity),
    metadata: { ...config.metadata, [CHOSEN_BY]: by },
  });
}
