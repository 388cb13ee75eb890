import {
  Workspaces,
  agent,
  entity,
  journal,
  state,
  topic,
  type Agent,
  type Entity,
  type Topic,
} from "@plexus/core";
import { z } from "zod";
import { Actions } from "../../../packages/examples/refactor-crew/src/plan/action.ts";
import { SEARCH } from "../../../packages/examples/refactor-crew/src/plan/roles.ts";
import {
  Adviser,
  LARGE_ORDER,
  agents,
  entities,
} from "../../../packages/examples/trading/src/contracts/contracts.ts";
import * as deskTopics from "../../../packages/examples/trading/src/contracts/desk-topics.ts";
import * as marketTopics from "../../../packages/examples/trading/src/contracts/topics.ts";

const anything = { input: z.any(), output: z.any() };

/** The same object with other values. */
export function mapValues<T, U>(all: Record<string, T>, change: (one: T) => U): Record<string, U> {
  return Object.fromEntries(Object.entries(all).map(([key, one]) => [key, change(one)]));
}

function openTopic(one: Topic): Topic {
  return { ...one, schema: z.any(), ...(one.key && { key: () => "k" }) };
}

// The examples' contracts with their names, partitions and durability, but open schemas: permissions do not depend on values.
export const AGENTS: Agent[] = Object.values<Agent>({ ...agents, Adviser }).map(
  ({ name, capabilities }) =>
    agent(name, { capabilities: mapValues(capabilities, (one) => ({ ...one, ...anything })) }),
);
export const ENTITIES: Entity[] = Object.values(entities).map(({ name, partitions, commands }) =>
  entity(name, {
    partitions,
    state: z.number(),
    initial: 0,
    events: { noted: z.number() },
    fold: { noted: (sum, n) => sum + n },
    commands: mapValues<unknown, typeof anything>(commands, () => anything),
  }),
);
export const TOPICS: Topic[] = Object.values<unknown>({ ...deskTopics, ...marketTopics, Actions })
  .filter((one): one is Topic => (one as Topic).kind === "topic")
  .map(openTopic);
export const GRAPHS = [LARGE_ORDER, SEARCH.graph];
export const WORKSPACES = Workspaces.name;

// What the examples lack: a second one of some kinds, so that one can be refused while the other is allowed.
export const Clearing = agent("clearing", {
  capabilities: {
    settle: { ...anything, durable: true },
    undo: { ...anything, durable: true },
    list: { ...anything, stream: z.any() },
  },
});
AGENTS.push(Clearing);
TOPICS.push(topic("ticks", { schema: z.any() }));
export const JOURNALS = ["ledger", "diary"].map((name) =>
  journal(name, { events: { noted: z.number() } }),
);
export const STATES = [
  state("flags", { schema: z.any() }),
  state("moods", { schema: z.any(), storage: "memory" }),
];
