import * as z from "zod";
import { LargeOrders } from "../books/large-order.ts";
import { MAX_SHARDS, shardsFor } from "../base/shard.ts";

/** The processes of the application, layer by layer. */
export const Role = z.enum([
  "index",
  "stocks",
  "macro",
  "technical",
  "fundamental",
  "sentiment",
  "commentary",
  "trend",
  "reversion",
  "regime",
  "risk",
  "order",
  "portfolio",
]);
export type Role = z.infer<typeof Role>;

/** The most replicas a role can have; the least common multiple of 1 to 8 is `MAX_SHARDS`. */
export const MAX_REPLICAS = 8;

/** The roles whose replicas share the symbols out by shard. */
const SHARDED = ["index", "stocks", "technical", "trend", "reversion", "regime"] as const;

/** The parameters of a run, which the desk sends to every process. */
export const RunPlan = z.object({
  /** 0: the real instruments. Otherwise that many synthetic ones made from `seed`. */
  symbols: z.int().min(0).max(10_000),
  seed: z.int(),
  /** Bars a second over all symbols, offered whether or not the processes keep up. */
  rate: z.number().positive(),
  /** The total number of bars to publish. */
  bars: z.int().min(1),
  replicas: z.record(Role, z.int().min(1).max(MAX_REPLICAS)),
  /** Timeout of a model call, in ms. After that, the word list scores the headlines and a template writes the note. */
  modelWithinMs: z.int().min(1),
  /** Review thresholds for large orders. If absent, no order is reviewed. */
  largeOrders: LargeOrders.optional(),
  /** The trend strategy also proposes one large order for a client. The run does not wait for its approval. */
  clientOrder: z.boolean().optional(),
  /**
   * Whether a strategy's waiting orders share a task. It holds for the whole run, because a
   * restarted strategy finds its answers by the tasks' keys.
   */
  batchOrders: z.boolean().optional(),
  /** The period of those tasks in ms. With it, a task may hold several orders of a book. */
  batchEveryMs: z.int().min(1).optional(),
  /** Whether several processes may have one seat and do the same work, as in compose.yaml. */
  standbys: z.boolean().optional(),
  /** The number of shards into which the symbols are divided. */
  shards: z.int().min(1).max(MAX_SHARDS),
});
export type RunPlan = z.infer<typeof RunPlan>;

/** Default model timeout: long enough for a small model, and short enough not to hold up trading decisions. */
const MODEL_WITHIN_MS = 3_000;

/** A task costs as much as several orders, so orders wait up to this long to share one. */
const BATCH_EVERY_MS = 50;

/** One process of each role, or as many as asked for. */
function replicasOf(asked: Partial<Record<Role, number>> = {}): Record<Role, number> {
  const each = Role.options.map((role) => [role, asked[role] ?? 1] as const);
  return Object.fromEntries(each) as Record<Role, number>;
}

/** A plan with as many shards as its replicas need. */
export function planRun(
  run: Omit<RunPlan, "replicas" | "shards" | "modelWithinMs"> & {
    replicas?: Partial<Record<Role, number>>;
    modelWithinMs?: number;
  },
): RunPlan {
  const { modelWithinMs = MODEL_WITHIN_MS } = run;
  const replicas = replicasOf(run.replicas);
  const shards = shardsFor(SHARDED.map((role) => replicas[role]));
  // The six real symbols have too few orders to share tasks, and `plexus why` explains each.
  const batching = { batchOrders: run.symbols > 0, batchEveryMs: BATCH_EVERY_MS };
  return { ...batching, ...run, replicas, modelWithinMs, shards };
}

/** Batching window in ms: how long the first bar of an event may wait for the last one. */
const TOGETHER_MS = 20;
/** With standbys, each event is sent three times to twice as many processes. */
const STANDBY_TOGETHER_MS = 40;
/** The limit keeps an event far below the broker's message size. */
const MOST_TOGETHER = 1_000;

/**
 * Returns how many bars share one event. Bars due within a few milliseconds are batched, because storage and delivery cost mostly per
 * event. The result depends only on the plan, so a restarted feed produces the same events again.
 */
export function slotsPerEvent({ rate, standbys }: RunPlan): number {
  const together = Math.floor((rate * (standbys ? STANDBY_TOGETHER_MS : TOGETHER_MS)) / 1_000);
  return Math.min(Math.max(1, together), MOST_TOGETHER);
}
