import type { Topic } from "@plexus/core";
import type { EventContext, Subscription } from "@plexus/mesh";
import type * as z from "zod";
import type { Inflow } from "./inflow.ts";
import { followLive } from "./live.ts";
import { since, type Station } from "./station.ts";

type NumberedTopic = Topic<z.ZodType<{ kind: string; number: number }>>;

/** The drain timeout is short because the replacement process handles every event again anyway. */
const DRAIN = "100ms";

/** Delivery details of an event. */
export interface Arrival {
  /** False if this process's predecessor has already handled the event and recorded its latency. */
  readonly isNew: boolean;
  /** Time from publishing to delivery, in µs. */
  readonly latencyUs: number;
}

/**
 * Reads a topic from the run's first event, in order and without duplicates. No event may be skipped, so if the handler throws, this
 * process exits and the supervisor restarts it.
 */
export async function follow<T extends NumberedTopic>(
  station: Station,
  topic: T,
  inflow: Inflow,
  handle: (event: z.output<T["schema"]>, arrival: Arrival) => Promise<void> | undefined,
  where: { readonly [P in T["parameters"][number]]?: string | number } = {},
): Promise<Subscription> {
  const fail = (error: unknown): void => station.fail(error);
  const take = (
    event: z.output<T["schema"]>,
    { subject, sentAt }: Pick<EventContext, "subject" | "sentAt">,
  ) => {
    if (station.isLeaving) return undefined;
    try {
      const turn = inflow.take(subject, event);
      if (turn === "repeated") return undefined;
      return handle(event, { isNew: turn === "new", latencyUs: since(sentAt) })?.catch(fail);
    } catch (error) {
      return fail(error);
    }
  };
  await followLive(station, topic, inflow, take, where);
  const options = { where, from: "all", drainTimeout: DRAIN } as const;
  const stored = await station.mesh.subscribe(topic, take, options);
  if (station.hasStandbys) station.replays.push(stored.caughtUp);
  return stored;
}
