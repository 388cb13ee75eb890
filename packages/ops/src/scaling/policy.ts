import { GRAPH_PREFIX, isToken, toMs, type Duration } from "@plexus/core";
import { z } from "zod";
import { isWindow } from "./windows.ts";

/** How the autoscaler chooses the number of replicas of one process in a mesh file. */
export interface ScalePolicy {
  /** The minimum number of replicas. Default 1. With 0, a task or a schedule starts the first replica, but a call does not. */
  readonly min?: number;
  readonly max: number;
  /** The names of the agents, entities, assistants and graphs whose load counts. Default: the process's name in the mesh file. */
  readonly agents?: readonly string[];
  /** The named subscriptions whose runnable events count toward `target.backlog`. With this option, `agents` has no default. */
  readonly subscriptions?: readonly string[];
  /** The load targets. The target that needs the most replicas wins. Default, without a schedule: `{ utilization: 0.7 }`. */
  readonly target?: {
    /** The number of tasks per replica, including running tasks. For an assistant, the number of running turns. */
    readonly backlog?: number;
    /** The longest time that 95 % of tasks should wait for a slot. */
    readonly wait?: Duration;
    /** The share of slots that is in use, above 0 and below 1. */
    readonly utilization?: number;
  };
  /** Raises `min` for the duration `for`, starting at each time of `cron`. Default time zone: UTC. */
  readonly schedule?: readonly {
    readonly cron: string;
    readonly for: Duration;
    readonly timeZone?: string;
    readonly min: number;
  }[];
  /** How long a change in demand must last before the replicas follow. Default: up 2 s, down 1 min. */
  readonly stabilize?: { readonly up?: Duration; readonly down?: Duration };
  /**
   * The most replicas that are added (`up`) or removed (`down`) within `every` (default 5 s).
   * By default, `up` is 4 or the current number of replicas, whichever is more, and `down` has no limit.
   */
  readonly step?: { readonly up?: number; readonly down?: number; readonly every?: Duration };
  /** How long there must be no work before the last replica is stopped. Default: `stabilize.down`. */
  readonly zeroAfter?: Duration;
  /** Extra delay before scaling down, added to `stabilize.down` for each entity partition that would have to move. Default 1 s. */
  readonly shardCost?: Duration;
  /** The cost of one replica, in the unit of `autoscale.budget`. Default 1. */
  readonly cost?: number;
}

const MAX_REPLICAS = 10_000;

const milliseconds = z.custom<Duration>().transform((duration, context) => {
  try {
    return toMs(duration);
  } catch {
    context.addIssue({ code: "custom", message: 'must be milliseconds, or "500ms", "5s", "2m"' });
    return z.NEVER;
  }
});
const lasting = milliseconds.refine((ms) => ms > 0, "must be more than 0");
const count = z.int().min(1).max(MAX_REPLICAS);

export const policySchema = z
  .strictObject({
    min: z.int().min(0).default(1),
    max: count,
    agents: z.array(z.string().refine(isToken, "must be an agent's name")).min(1).optional(),
    subscriptions: z
      .array(
        z
          .string()
          .refine(
            isToken,
            "must be a subscription's name; for a capability that listens, name its agent in agents",
          ),
      )
      .min(1)
      .optional(),
    target: z
      .strictObject({
        backlog: z.number().positive().optional(),
        wait: lasting.optional(),
        utilization: z.number().positive().lt(1, "must be below 1: 0.7 is 70 %").optional(),
      })
      .default({}),
    schedule: z
      .array(
        z
          .strictObject({
            cron: z.string(),
            for: lasting,
            timeZone: z.string().default("UTC"),
            min: count,
          })
          .refine(
            isWindow,
            'needs a cron like "0 8 * * MON-FRI", and a timeZone like "Europe/Berlin"',
          ),
      )
      .default([]),
    stabilize: z
      .strictObject({ up: milliseconds.default(2_000), down: milliseconds.default(60_000) })
      .prefault({}),
    step: z
      .strictObject({ up: count.optional(), down: count.optional(), every: lasting.default(5_000) })
      .prefault({}),
    zeroAfter: milliseconds.optional(),
    shardCost: milliseconds.default(1_000),
    cost: z.number().min(0).default(1),
  })
  .refine(({ min, max }) => min <= max, { path: ["min"], error: "must not be above max" })
  .refine(({ schedule, max }) => schedule.every(({ min }) => min <= max), {
    path: ["schedule"],
    error: "has a min above max",
  })
  .refine(({ subscriptions, target }) => !subscriptions || target.backlog, {
    path: ["subscriptions"],
    error: "needs target.backlog, the number of events for each replica",
  })
  .overwrite((policy) =>
    policy.schedule.length > 0 || Object.values(policy.target).some(Boolean)
      ? policy
      : { ...policy, target: { utilization: 0.7 } },
  );

/** A policy as read: defaults filled in, durations in milliseconds. */
export type Policy = z.output<typeof policySchema>;

/** The environment of scaled processes. They exit when drained, because a drained process would count as a replica but do no work. */
export const REPLICA_ENV = { PLEXUS_END_ON_DRAIN: "1" } as const;

interface Entry {
  readonly scale?: Policy | undefined;
  readonly graphs?: boolean | undefined;
}

/** The agents whose load determines the number of replicas of a process in the mesh file. */
export function agentsOf(name: string, { scale, graphs }: Entry): string[] {
  return scale?.agents ?? (scale?.subscriptions ? [] : [graphs ? GRAPH_PREFIX + name : name]);
}

/** The scaling policies and the budget from a mesh file. */
export interface Plan {
  readonly policies: ReadonlyMap<string, Policy & { readonly agents: readonly string[] }>;
  readonly budget?: number | undefined;
}

/** Collects the scaling policies of a mesh file into the plan that `startAutoscaler` follows. */
export function planOf(file: {
  readonly agents: Readonly<Record<string, Entry>>;
  readonly autoscale?: Pick<Plan, "budget"> | undefined;
}): Plan {
  const entries = Object.entries(file.agents).flatMap(([name, entry]) =>
    entry.scale ? [[name, { ...entry.scale, agents: agentsOf(name, entry) }] as const] : [],
  );
  return { policies: new Map(entries), budget: file.autoscale?.budget };
}
