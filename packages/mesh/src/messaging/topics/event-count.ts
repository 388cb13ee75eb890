import type { StreamInfo } from "../../transport/jetstream/broker-api.ts";
import { ifAllowed } from "../../runtime/if-allowed.ts";
import type { TopicServices } from "./services.ts";
import type { EventCount } from "./subscription-control.ts";

/** Counts the stored events on a subject whose sequence is above `after` and at most `upTo`. */
export async function countEvents(
  topics: TopicServices,
  { config, state }: StreamInfo,
  subject: string,
  after: number,
  upTo: number,
): Promise<EventCount> {
  const start = Math.max(after, state.first_seq - 1);
  if (start >= upTo) return { events: 0, isExact: true };
  const later = (sequence: number) => topics.js.count(config.name, subject, sequence + 1);
  const between = async () => Math.max(0, (await later(start)) - (await later(upTo)));
  const events = config.allow_direct
    ? await ifAllowed(topics, `DIRECT.GET.${config.name}`, between)
    : undefined;
  return { events: events ?? upTo - start, isExact: events !== undefined };
}
