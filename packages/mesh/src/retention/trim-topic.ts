import type { Room } from "../messaging/topics/services.ts";
import type { Session } from "../session.ts";
import type { StreamInfo } from "../transport/jetstream/broker-api.ts";
import { limitsOf } from "../transport/stores/topic-limits.ts";
import { neededEvents } from "./needed-events.ts";
import { Pass } from "./pass.ts";

/**
 * Deletes the handled events of a topic that are older than its `keep`, and `excessBytes` of its
 * oldest ones. It stops at the first event that a subscriber needs.
 */
export async function trimTopic(
  session: Session,
  topic: string,
  { config, state, ts }: StreamInfo,
  excessBytes: number,
): Promise<Room> {
  using pass = new Pass(session, "prune", {});
  const { first_seq: first, last_seq: last } = state;
  const cutoff = Date.parse(ts!) - limitsOf(config).keepMs;
  const bytes = state.bytes / state.messages;
  const hasOld = limitsOf(config).keepMs > 0 && Date.parse(state.first_ts) <= cutoff;
  const lastOld = hasOld ? await pass.lastOld(config.name, { cutoff, bytes, first, last }) : 0;
  const due = Math.min(last, Math.max(lastOld, first - 1 + Math.ceil(excessBytes / bytes)));
  const needs = await pass.ask(() => neededEvents(pass, topic, config.name));
  const [need] = needs.filter(({ from }) => from <= due).toSorted((a, b) => a.from - b.from);
  const upTo = need ? need.from - 1 : due;
  if (upTo < first) return { isFull: true, heldBy: need?.by };
  await pass.purge(config.name, ">", upTo);
  return { isFull: false };
}
