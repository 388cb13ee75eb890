import {
  cascadeOf,
  packLineage,
  readLineage,
  type Budget,
  type Envelope,
  type Lineage,
} from "@plexus/core";
import { limitsOf } from "../../runtime/chains/budget.ts";
import type { ListenerSubscription } from "./subscription.ts";

interface PlacedEvent {
  readonly message: { readonly sequence: number; readonly storedAt: number };
  readonly envelope: Envelope | undefined;
}

/** The id of an event's cascade. An event that no listener has led to begins its own. */
export function cascadeIdOf(topic: string, { message, envelope }: PlacedEvent): string {
  return (
    cascadeOf(envelope?.lineage)?.id ??
    `${topic}#${message.sequence}@${Math.floor(message.storedAt)}`
  );
}

/** The lineage of a listener's task: that of its first event, with a cascade and maybe a budget. */
export function taskLineage(
  { name, on }: ListenerSubscription,
  task: string,
  events: readonly PlacedEvent[],
): Uint8Array {
  const given = events[0]!.envelope?.lineage ?? 0;
  const before: Lineage =
    typeof given === "number" ? { hops: given, trail: [] } : readLineage(given);
  const ids = events.map((event) => cascadeIdOf(on.topic.name, event));
  const others = before.cascade?.way.filter((one) => one !== name) ?? [];
  const members = new Set(ids).size > 1 ? ids.join(" ") : undefined;
  const lineage = { ...before, cascade: { id: ids[0]!, way: [...others, name], members } };
  if (before.limits || !on.budget) return packLineage(lineage);
  const trail = before.trail.length > 0 ? before.trail : [on.topic.name];
  return packLineage({
    ...lineage,
    trail,
    limits: limitsOf(summed(on.budget, events.length), task),
  });
}

/** Each event of a group brings its own budget, so that a large backlog is not refused. */
function summed(budget: Budget, events: number): Budget {
  const sum = { ...budget };
  for (const name of ["calls", "usd", "tokens"] as const) {
    const each = budget[name];
    if (each !== undefined) sum[name] = Math.min(each * events, Number.MAX_SAFE_INTEGER);
  }
  return sum;
}
