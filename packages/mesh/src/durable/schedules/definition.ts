import {
  GRAPH_PREFIX,
  MeshError,
  PRIORITIES,
  asRecorded,
  demandValueSize,
  didYouMean,
  encodePayload,
  quote,
  toJsonSchema,
  token,
  typeWithUnknownFields,
  type Priority,
} from "@plexus/core";
import type { z } from "zod";
import { outsideSchema } from "../../base/schema-issues.ts";
import { aboutWhom } from "../../base/key.ts";
import { aboutToken, durableCapability } from "../tasks/submit-options.ts";
import {
  CATCH_UPS,
  OVERLAPS,
  type Definition,
  type GraphSchedule,
  type TaskSchedule,
} from "./schedule.ts";
import { invalid, secondOrMore, timingOf } from "./times.ts";

type Spec = Partial<TaskSchedule & GraphSchedule>;

/** The largest input that is stored inline in a schedule's record, which is rewritten at each firing. */
export const MAX_INPUT_BYTES = 32 * 1024;
const COMMON = [
  "cron",
  "timeZone",
  "every",
  "at",
  "input",
  "timeField",
  "overlap",
  "catchUp",
  "grace",
  "about",
];
const OF_TASKS = ["agent", "capability", "priority", "deadline"];

/** Validates a schedule when it is set, so that a mistake shows now and not at the first firing. */
export function define(name: string, spec: Spec): Definition {
  token("Schedule", name);
  if (!spec?.agent === !spec?.graph)
    throw invalid(`Schedule ${name} needs either an agent and its capability, or a graph.`);
  const known = [...COMMON, ...(spec.graph ? ["graph"] : OF_TASKS)];
  for (const [key, value] of Object.entries(spec)) {
    if (value === undefined || known.includes(key)) continue;
    const advice = didYouMean(key, known) || ` It takes ${known.join(", ")}.`;
    throw invalid(`Schedule ${name} has no option ${quote(key)}.${advice}`);
  }
  const { timeField, priority, deadline, about } = spec;
  if (about !== undefined && typeof spec.agent === "object") aboutToken(spec.agent, about);
  const [target, schema] = targetOf(spec);
  const input = spec.graph || timeField !== undefined ? (spec.input ?? {}) : spec.input;
  if (
    timeField !== undefined &&
    (typeof timeField !== "string" || Object.getPrototypeOf(input) !== Object.prototype)
  )
    throw invalid("timeField names a field of the input, so the input must be an object.");
  const bytes = encodePayload(input).length;
  demandValueSize(`The input of schedule ${name}`, bytes);
  if (spec.graph && bytes > MAX_INPUT_BYTES) {
    const text = `The input of a graph's schedule has at most ${MAX_INPUT_BYTES} bytes. Let a node fetch the data, or schedule a task that runs the graph.`;
    throw new MeshError("MESSAGE_TOO_LARGE", text);
  }
  const definition: Definition = {
    name,
    when: timingOf(spec),
    target,
    input: asRecorded(input),
    contentType: schema && typeWithUnknownFields(schema, input),
    strays: typeof spec.graph === "object" ? spec.graph?.straysOf?.(input) : undefined,
    about: about === undefined ? undefined : aboutWhom(about),
    timeField,
    priority: priority && oneOf("priority", priority, Object.keys(PRIORITIES) as Priority[]),
    deadlineMs: deadline === undefined ? undefined : secondOrMore("deadline", deadline),
    overlap: oneOf("overlap", spec.overlap ?? "allow", OVERLAPS),
    catchUp: oneOf("catchUp", spec.catchUp ?? "latest", CATCH_UPS),
    graceMs: secondOrMore("grace", spec.grace ?? "10s"),
  };
  if (schema && timeField !== undefined) assertTimeField(definition, toJsonSchema(schema, "input"));
  const error = schema?.safeParse(inputAt(definition, Date.now())).error;
  if (error) throw outsideSchema(`schedule ${name}`, error);
  return definition;
}

/** Throws if `timeField` is not in the input's JSON Schema, because an object schema would silently drop the field. */
export function assertTimeField({ timeField }: Definition, schema: unknown): void {
  const { properties, additionalProperties } = schema as Record<string, object | undefined>;
  if (timeField === undefined || !properties || additionalProperties) return;
  const fields = Object.keys(properties);
  if (fields.includes(timeField)) return;
  const advice = didYouMean(timeField, fields) || ` It has ${fields.join(", ") || "none"}.`;
  throw invalid(`timeField: the input has no field ${quote(timeField)}.${advice}`);
}

export function inputAt({ input, timeField }: Definition, due: number): unknown {
  if (timeField === undefined) return input;
  return { ...(input as object), [timeField]: new Date(due).toISOString() };
}

/** Returns the name of the agent, or of the graph's entity, whose hosts fire a schedule. */
export function agentOf({ target }: Definition): string {
  return "graph" in target ? GRAPH_PREFIX + target.graph : target.agent;
}

function targetOf({
  agent,
  capability,
  graph,
}: Spec): [Definition["target"], z.ZodType | undefined] {
  if (graph) {
    const plan = typeof graph === "string" ? { name: graph, input: undefined } : graph.plan;
    token("Graph", GRAPH_PREFIX + token("Graph", plan?.name));
    return [{ graph: plan.name }, plan.input];
  }
  const target = {
    agent: token("Agent", typeof agent === "string" ? agent : agent!.name),
    capability: token("Capability", capability!),
  };
  if (typeof agent === "string") return [target, undefined];
  if (agent?.kind !== "agent")
    throw invalid(`${target.agent} is not an agent, so it takes no tasks.`);
  return [target, durableCapability(agent, target.capability).input];
}

function oneOf<T>(option: string, value: T, choices: readonly T[]): T {
  if (choices.includes(value)) return value;
  throw invalid(`${option} is one of ${choices.join(", ")}, not ${quote(value)}.`);
}
