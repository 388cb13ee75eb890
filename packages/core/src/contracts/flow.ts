import type { z } from "zod";
import { toMs, type Duration } from "../base/duration.ts";
import { MeshError } from "../base/errors.ts";

/** Limits for the tasks of a capability that share a key. The limits apply across the whole mesh and across all priorities. */
export interface Flow {
  /**
   * The fields of the input that make the key, such as `"customer"` or `["repo.owner", "repo.name"]`; `"."` is the whole input.
   * The tenant is always part of the key. Default: the tenant alone.
   */
  readonly by?: string | readonly string[];
  /** How many tasks of a key may be in progress at once. At most 1,000, which is the default. */
  readonly concurrency?: number;
  /** How many tasks of a key may begin within any period of the length `per`. The others wait. */
  readonly throttle?: { readonly limit: number; readonly per: Duration };
  /**
   * Starts a task only after no newer task with its key has arrived for this long. A task that a newer one replaces ends as canceled.
   * `atMost` limits the total wait, counted from the first task of a series.
   */
  readonly debounce?: Duration | { readonly wait: Duration; readonly atMost?: Duration };
  /** Allows one task per key at a time. `skip` cancels a new task while an older one exists, and `cancel` cancels the older task. */
  readonly singleton?: "skip" | "cancel";
}

/** A {@link Flow} with its defaults filled in. */
export interface ResolvedFlow {
  /** The fields that make up the key, each as a path into the input. */
  readonly by: readonly (readonly string[])[];
  readonly concurrency: number;
  readonly throttle?: { readonly limit: number; readonly perMs: number };
  readonly debounce?: { readonly waitMs: number; readonly atMostMs: number };
  readonly singleton?: "skip" | "cancel";
}

/** The most open tasks per key. There is a limit because a single message lists them all. */
export const MAX_OPEN_PER_KEY = 1_000;

const OPTIONS = ["by", "concurrency", "throttle", "debounce", "singleton"];

/** Fills in the defaults. Throws `INVALID_CONTRACT` if an option is out of range. */
export function resolveFlow(flow: Flow): ResolvedFlow {
  assert(typeof flow === "object" && flow !== null, "must be an object");
  const unknown = Object.keys(flow).find((name) => !OPTIONS.includes(name));
  assert(unknown === undefined, `has no option ${unknown}; use ${OPTIONS.join(", ")}`);
  const { by = [], concurrency, throttle, debounce, singleton } = flow;
  assert(
    [concurrency, throttle, debounce, singleton].some((one) => one !== undefined),
    "needs one of concurrency, throttle, debounce and singleton",
  );
  assert(
    concurrency === undefined || (isCount(concurrency) && concurrency <= MAX_OPEN_PER_KEY),
    `has a concurrency of 1 to ${MAX_OPEN_PER_KEY}`,
  );
  assert(
    singleton === undefined || singleton === "skip" || singleton === "cancel",
    'has a singleton of "skip" or "cancel"',
  );
  assert(
    singleton === undefined || concurrency === undefined,
    "cannot have both singleton and concurrency: a singleton runs one task at a time",
  );
  return {
    by: [by].flat().map(pathOf),
    concurrency: singleton ? 1 : (concurrency ?? MAX_OPEN_PER_KEY),
    ...(throttle !== undefined && { throttle: throttleOf(throttle) }),
    ...(debounce !== undefined && { debounce: debounceOf(debounce) }),
    ...(singleton !== undefined && { singleton }),
  };
}

/** Throws `INVALID_CONTRACT` if the input schema certainly lacks a field that `by` names, because every task would be refused. */
export function assertKeyFields({ by }: ResolvedFlow, input: z.ZodType, where: string): void {
  for (const path of by) {
    let schema: z.ZodType | undefined = input;
    for (const field of path) {
      if (schema === undefined || mayHaveAnyField(schema)) break;
      const shape: z.ZodRawShape = (schema as Partial<z.ZodObject>).shape ?? {};
      if (Object.hasOwn(shape, field)) schema = shape[field] as z.ZodType;
      else {
        const text = `${where}: flow is by ${path.join(".")}, but the input has no such field. The whole input is ".".`;
        throw new MeshError("INVALID_CONTRACT", text);
      }
    }
  }
}

function mayHaveAnyField({ def }: z.ZodType): boolean {
  if (def.type === "object") return "catchall" in def && def.catchall !== undefined;
  return !["string", "number", "boolean", "null", "void", "enum"].includes(def.type);
}

function pathOf(text: string): string[] {
  assert(typeof text === "string", 'is by the name of a field, such as "customer"');
  const path = text === "." ? [] : text.split(".");
  assert(!path.includes(""), `cannot be by ${JSON.stringify(text)}`);
  return path;
}

function throttleOf(throttle: NonNullable<Flow["throttle"]>): ResolvedFlow["throttle"] & {} {
  const { limit, per } = Object(throttle) as Partial<typeof throttle>;
  assert(isCount(limit) && per !== undefined, 'has a throttle such as { limit: 10, per: "1m" }');
  return { limit, perMs: period(per, "throttle.per") };
}

function debounceOf(debounce: NonNullable<Flow["debounce"]>): ResolvedFlow["debounce"] & {} {
  const { wait, atMost } = typeof debounce === "object" ? debounce : { wait: debounce };
  const waitMs = period(wait, "debounce");
  const atMostMs = atMost === undefined ? Infinity : toMs(atMost);
  assert(atMostMs >= waitMs, "cannot have a debounce.atMost below its wait");
  return { waitMs, atMostMs };
}

function period(duration: Duration, name: string): number {
  const ms = toMs(duration);
  assert(ms > 0 && ms < Infinity, `needs a ${name} above 0`);
  return ms;
}

function isCount(value: unknown): value is number {
  return Number.isInteger(value) && (value as number) >= 1;
}

function assert(condition: boolean, text: string): asserts condition {
  if (!condition) throw new MeshError("INVALID_CONTRACT", `durable: flow ${text}.`);
}
