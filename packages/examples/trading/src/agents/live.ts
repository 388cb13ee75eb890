/*
 * While the brokers elect a leader, a durable topic stands still for seconds. So a run with
 * standbys also sends each event of bars and signals on a plain topic, which needs no leader.
 * A reader takes whichever copy of the next event arrives first.
 */
import { randomUUID } from "node:crypto";
import type { Topic } from "@plexus/core";
import type { EventContext, Mesh, Subscription } from "@plexus/mesh";
import type * as z from "zod";
import { Decided, Gaps, LIVE_PREFIX, liveTopics } from "../contracts/live-topics.ts";
import type { StrategyName } from "../strategies/decision.ts";
import type { Inflow } from "./inflow.ts";
import type { Station } from "./station.ts";

/** How many events a publisher can send again: those of about five seconds. */
const KEPT = 125;
const ASK_EVERY_MS = 200;

interface Numbered {
  readonly number: number;
}

export type SendLive = (event: Numbered) => void;

/** Subscribes as a group of one, because other subscribers wait two seconds for a missed event. */
export function withoutWaiting(): { group: string } {
  return { group: randomUUID() };
}

/** Returns a function that sends the live copy of a subject's event, if the run has such copies. */
export async function openLive(
  { mesh, hasStandbys }: Station,
  { name }: Topic,
  where: Readonly<Record<string, string | number>>,
): Promise<SendLive | undefined> {
  const live = liveTopics.get(name);
  if (!hasStandbys || live === undefined) return undefined;
  const own = name.replaceAll(/\{(\w+)\}/g, (_, parameter: string) => String(where[parameter]));
  const recent: Numbered[] = [];
  await mesh.subscribe(
    Gaps,
    ({ subject, number }) => {
      const first = recent.findIndex((event) => event.number === number);
      if (subject !== own || first < 0) return;
      for (const event of recent.slice(first)) send(mesh, live, event);
    },
    withoutWaiting(),
  );
  return (event) => {
    if (recent.push(event) > KEPT) recent.shift();
    send(mesh, live, event);
  };
}

/** Passes on each live copy that is the next event of its subject, and asks for missed ones. */
export async function followLive<T extends Topic<z.ZodType<Numbered>>>(
  { mesh, hasStandbys, replays }: Station,
  { name }: T,
  inflow: Inflow,
  take: (
    event: z.output<T["schema"]>,
    context: Pick<EventContext, "subject" | "sentAt">,
  ) => unknown,
  where: Readonly<Record<string, string | number | undefined>>,
): Promise<Subscription | undefined> {
  const live = liveTopics.get(name);
  if (!hasStandbys || live === undefined) return undefined;
  const askedAtMs = new Map<string, number>();
  const upToDate = Promise.withResolvers<void>();
  replays.push(upToDate.promise);
  return mesh.subscribe(
    live,
    (value, { subject: liveSubject, sentAt }) => {
      const event = value as z.output<T["schema"]>;
      const subject = liveSubject.slice(LIVE_PREFIX.length);
      const number = inflow.nextOf(subject);
      if (event.number === number) {
        upToDate.resolve();
        return take(event, { subject, sentAt });
      }
      const mayAsk = Date.now() - (askedAtMs.get(subject) ?? 0) > ASK_EVERY_MS;
      if (event.number < number || !mayAsk) return undefined;
      askedAtMs.set(subject, Date.now());
      return send(mesh, Gaps, { subject, number });
    },
    { ...withoutWaiting(), where, drainTimeout: "100ms" },
  );
}

/** Returns a function that tells the desk of a decision. Those of one event share a message. */
export function tellDecisions(station: Station, strategy: StrategyName): (dueAt: number) => void {
  const dueAts: number[] = [];
  const flush = () => send(station.mesh, Decided, { strategy, dueAts: dueAts.splice(0) });
  return (dueAt) => {
    if (station.hasStandbys && dueAts.push(dueAt) === 1) queueMicrotask(flush);
  };
}

/**
 * Ignores a failure: a standby sends the same, and the desk counts what never arrives. The event is
 * detached, because asking and sending again would otherwise count as a loop between agents.
 */
function send(mesh: Mesh, topic: Topic, event: unknown): void {
  mesh.publish(topic, event, { detached: true }).catch(() => undefined);
}
