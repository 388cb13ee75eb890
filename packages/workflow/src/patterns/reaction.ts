import { MeshError, type Duration, type RetryPolicy } from "@plexus/core";
import { z } from "zod";
import { append, type Channel } from "../model/channel.ts";
import { Command, END, START, Send } from "../model/command.ts";
import type { NodeContext } from "../model/context.ts";
import { StateGraph } from "../graph/graph.ts";
import { parseOrThrow } from "../model/parse.ts";
import type { FailureOptions, PatternGraph } from "./agent.ts";
import { assertCount } from "./sharing.ts";

/** Maps each kind of event to the schema of its value. */
export type EventKinds = Readonly<Record<string, z.ZodType>>;

/** An event as it is published. */
export type NewEvent<K extends EventKinds> = {
  readonly [Kind in keyof K & string]: { readonly kind: Kind; readonly value: z.input<K[Kind]> };
}[keyof K & string];

/** An event as its subscribers receive it. */
export type PublishedEvent<K extends EventKinds> = {
  readonly [Kind in keyof K & string]: {
    readonly kind: Kind;
    readonly value: z.output<K[Kind]>;
    readonly id: string;
    /** The agent that published the event. Undefined if the run's caller did. */
    readonly by?: string;
    /** The kinds of the events that led to this one, oldest first. */
    readonly trail: readonly string[];
  };
}[keyof K & string];

/** An agent that reacts to events. */
export interface Subscriber<K extends EventKinds, On extends keyof K & string = keyof K & string> {
  /** The kinds of events that the agent subscribes to. */
  readonly on: readonly On[];
  /** Called once for each event of these kinds. Returns the events that the agent publishes in response. */
  react(
    event: Extract<PublishedEvent<K>, { kind: On }>,
    context: NodeContext,
  ): readonly NewEvent<K>[] | void | Promise<readonly NewEvent<K>[] | void>;
  readonly retry?: RetryPolicy;
  /** The timeout of each attempt. */
  readonly timeout?: Duration;
}

/** An agent that has failed to react to an event. */
export interface FailedReaction {
  readonly agent: string;
  /** The id of the event. */
  readonly event: string;
  readonly error: string;
}

/** Options of {@link reaction}. With `onError: "report"`, failures are in the channel `failures`. */
export interface ReactionOptions<
  K extends EventKinds,
  On extends Readonly<Record<string, keyof K & string>>,
> extends FailureOptions {
  /** The graph's name. Default `reaction`. */
  readonly name?: string;
  readonly version?: string;
  /** The kinds of events that can be published, with their schemas. */
  readonly events: K;
  readonly agents: { readonly [Name in keyof On]: Subscriber<K, On[Name]> };
  /** The maximum length of a chain of events that cause each other. Exceeding it fails with `STEP_LIMIT`. Default 25. */
  readonly maxDepth?: number;
  /** The maximum number of reactions of one agent in one run. Exceeding it fails with `STEP_LIMIT`. Default 1,000. */
  readonly maxReactions?: number;
}

/** The channels of {@link reaction}: a run is started with `publish`. */
export type ReactionChannels<K extends EventKinds> = {
  readonly publish: z.ZodType<readonly NewEvent<K>[], readonly NewEvent<K>[]>;
  /** All events that were published on the thread, in order. */
  readonly events: Channel<readonly PublishedEvent<K>[], readonly PublishedEvent<K>[]>;
  readonly failures: Channel<readonly FailedReaction[], readonly FailedReaction[]>;
};

const PUBLISH = "publish";

/**
 * Builds a graph in which agents react to the kinds of events that they subscribe to, and may publish further events. The run
 * ends when no agent publishes any more. The reactions to the events of one step run at the same time.
 */
export function reaction<
  K extends EventKinds,
  const On extends Readonly<Record<string, keyof K & string>>,
>(options: ReactionOptions<K, On>): PatternGraph<ReactionChannels<K>> {
  const graph = build(options as unknown as AnyOptions);
  return graph as unknown as PatternGraph<ReactionChannels<K>>;
}

type AnyOptions = ReactionOptions<EventKinds, Readonly<Record<string, string>>>;
type AnyEvent = PublishedEvent<EventKinds>;

const Published = z.object({
  kind: z.string(),
  value: z.unknown(),
  id: z.string(),
  by: z.string().optional(),
  trail: z.array(z.string()),
}) as z.ZodType<AnyEvent, AnyEvent>;
const Failed = z.object({ agent: z.string(), event: z.string(), error: z.string() });
const Sent = z.object({ event: Published });

function build(options: AnyOptions): PatternGraph<ReactionChannels<EventKinds>> {
  const { name = "reaction", version = "0.0.0", onError = "fail" } = options;
  const { maxDepth = 25, maxReactions = 1_000, events: kinds } = options;
  assertCount(name, "maxDepth", maxDepth);
  assertCount(name, "maxReactions", maxReactions);
  const agents = Object.entries(options.agents);
  assertCount(name, "the number of agents", agents.length);
  const names = agents.map(([agent]) => agent);
  const subscribers = subscribersOf(name, kinds, options.agents);
  const Publish = z
    .array(z.object({ kind: z.enum(Object.keys(kinds)), value: z.unknown() }))
    .readonly();

  /** Returns a command that records the events and runs their subscribers in the next step. */
  const publish = (
    list: readonly NewEvent<EventKinds>[],
    id: string,
    cause?: AnyEvent,
    by?: string,
  ) => {
    const trail = cause === undefined ? [] : [...cause.trail, cause.kind];
    const events = list.map(({ kind, value }, i): AnyEvent => ({
      kind,
      value: checked(kinds, kind, value),
      id: `${id}.${i}`,
      ...(by === undefined ? {} : { by }),
      trail,
    }));
    if (events.length > 0 && trail.length >= maxDepth) {
      throw new MeshError(
        "STEP_LIMIT",
        `${events[0]!.kind} would follow ${maxDepth} events that have led to each other (… → ${trail.slice(-6).join(" → ")}): raise maxDepth, or end the loop`,
      );
    }
    const goto = events.flatMap((event) =>
      (subscribers.get(event.kind) ?? []).map((agent) => new Send(agent, { event })),
    );
    return new Command({ update: { events }, goto });
  };

  const graph: PatternGraph<ReactionChannels<EventKinds>> = new StateGraph(
    {
      publish: Publish,
      events: append(Published),
      failures: append(Failed),
    },
    { name, version },
  );
  graph.addNode(PUBLISH, ({ publish: list }, { execution }) => publish(list ?? [], execution), {
    ends: names,
  });
  graph.addEdge(START, PUBLISH).addEdge(PUBLISH, END);
  for (const [agent, subscriber] of agents) {
    const { retry, timeout } = subscriber;
    graph.addNode(
      agent,
      async ({ event }, context) => {
        const reactions = await subscriber.react(event, context);
        return publish(reactions ?? [], context.execution, event, agent);
      },
      {
        input: Sent,
        ends: names,
        maxVisits: maxReactions,
        ...(retry === undefined ? {} : { retry }),
        ...(timeout === undefined ? {} : { timeout }),
        ...(onError === "report" ? { failures: { instead: reported(agent) } } : {}),
      },
    );
    graph.addEdge(agent, END);
  }
  return graph;
}

/** Maps each kind of event to its subscribers. Throws `INVALID_CONTRACT` for an unknown kind. */
function subscribersOf(
  graph: string,
  kinds: EventKinds,
  agents: AnyOptions["agents"],
): Map<string, string[]> {
  const subscribers = new Map<string, string[]>();
  for (const [agent, { on }] of Object.entries(agents)) {
    for (const kind of on) {
      if (!Object.hasOwn(kinds, kind)) {
        throw new MeshError(
          "INVALID_CONTRACT",
          `Graph ${graph}: ${agent} subscribes to ${kind}, which is none of ${Object.keys(kinds).join(", ")}.`,
        );
      }
      subscribers.set(kind, [...(subscribers.get(kind) ?? []), agent]);
    }
  }
  return subscribers;
}

function checked(kinds: EventKinds, kind: string, value: unknown): unknown {
  const schema = Object.hasOwn(kinds, kind) ? kinds[kind] : undefined;
  if (schema === undefined) {
    throw new MeshError("INVALID_OUTPUT", `it publishes ${kind}, which is no kind of event here`);
  }
  return parseOrThrow(schema, value, "INVALID_OUTPUT", `it publishes ${kind} that does not match`);
}

function reported(agent: string) {
  return (error: MeshError, input: unknown) => {
    // An endless chain of events fails the run. It is not reported as this agent's failure.
    if (error.code === "STEP_LIMIT") throw error;
    const { event } = input as z.output<typeof Sent>;
    return { failures: [{ agent, event: event.id, error: error.message }] };
  };
}
