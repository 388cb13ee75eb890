import { topic, type Topic } from "@plexus/core";
import * as z from "zod";
import { StrategyName } from "../strategies/decision.ts";
import { Bars, Signals } from "./topics.ts";

export const LIVE_PREFIX = "live.";

/** The plain topic that carries a copy of a durable topic's events, by the durable topic's name. */
export const liveTopics: ReadonlyMap<string, Topic> = new Map(
  [Bars, Signals].map(({ name, schema }) => [name, topic(LIVE_PREFIX + name, { schema })]),
);

export const Gaps = topic("desk.gaps", {
  description: "Asks the publishers of a subject for their live copies from a number on",
  schema: z.object({ subject: z.string(), number: z.int().min(0) }),
});

export const Decided = topic("desk.decided", {
  description: "The signals on which a strategy has decided, by the times when they were due",
  schema: z.object({ strategy: StrategyName, dueAts: z.array(z.int()) }),
});
