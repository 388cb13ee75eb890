import { isDeepStrictEqual } from "node:util";
import { mapParts, toMeshError, unknownFields } from "@plexus/core";
import { z } from "zod";
import type { Channel } from "../model/channel.ts";
import type { Plan } from "../model/plan.ts";
import { isOpaque, isSameShape, type RecordedGraph } from "../model/recorded-graph.ts";
import type { RecordedChannel, RunState, SetAside, Task, Writes } from "../model/run.ts";
import { schemaMismatchOf, withDefaults } from "../model/stored-values.ts";
import { childOf, isOver, resultOf } from "../model/task.ts";
import { collected, isUnmerged, unmerged } from "./unmerged.ts";

/** Reports a problem with a channel. `problem` completes a sentence that begins with the channel's name. */
export type Report = (key: string, problem: string) => void;

/** A run's state, together with the recorded channels that produced its values. */
export interface Described {
  readonly run: RunState;
  readonly channels: readonly RecordedChannel[];
}

/** Restores the saved values of removed channels that this graph has again, and merges updates that were waiting for a missing reducer. */
export function restored(
  run: RunState,
  recorded: RecordedGraph | undefined,
  plan: Plan,
  report: Report,
): Described {
  const channels = [...(recorded?.channels ?? [])];
  const values = { ...run.values };
  const aside: SetAside[] = [];
  for (const one of run.aside ?? []) {
    const { channel, value, updates } = one;
    if (channels.some(({ key }) => key === channel.key)) continue; // an old state may have the channel both in use and set aside
    if (plan.channels.has(channel.key)) {
      channels.push(channel);
      values[channel.key] = unmerged({ value, updates });
    } else aside.push(one);
  }
  for (const { key, kind } of channels) {
    const [parts, channel] = [values[key], plan.channels.get(key)];
    if (!isUnmerged(parts) || channel?.kind !== kind) continue;
    const { value = channel.initial() } = parts;
    const updates = parts.updates.map((update) => withDefaults(channel.schema, update));
    try {
      values[key] = updates.length === 0 ? value : channel.merge(value, updates);
    } catch (error) {
      report(key, `has a reducer that does not take its updates: ${toMeshError(error).message}`);
      delete values[key];
    }
  }
  return { run: { ...run, values, aside }, channels };
}

/**
 * Adapts the state to the channels of `plan`. Values get the defaults of new fields and keep unknown fields. Values of removed channels are
 * set aside. A channel with a reported problem is reset to its initial value.
 * @param migrated true if a migration produced the values, which are then not validated
 */
export function fitted(
  { run, channels }: Described,
  plan: Plan,
  migrated: boolean,
  report: Report,
): RunState {
  const { values: stored, aside: before = [], foreign: wasForeign = {}, ...rest } = run;
  const known = new Map(channels.map((channel) => [channel.key, channel]));
  // If one channel is removed while another is added, it may have been renamed, and its value would be lost unnoticed.
  const mayBeRenamed = migrated || [...plan.channels.keys()].some((key) => !known.has(key));
  const gone = new Set(
    [...known.keys(), ...Object.keys(stored)].filter((key) => !plan.channels.has(key)),
  );
  const aside = [...before];
  for (const key of gone) {
    const writes = isOver(run) || mayBeRenamed ? [] : run.tasks.map((one) => resultOf(one).writes);
    const pending = writes.filter((one) => Object.hasOwn(one, key)).map((one) => one[key]);
    const { value, updates } = collected(stored[key], pending);
    if (value === undefined && updates.length === 0) continue;
    if (mayBeRenamed) report(key, "is gone");
    const channel = known.get(key);
    if (channel !== undefined) aside.push({ channel, value, updates });
  }
  const values: Record<string, unknown> = {};
  const foreign: Record<string, string[]> = {};
  for (const [key, channel] of plan.channels) {
    const [value, was] = [stored[key], known.get(key)];
    const isChecked = value !== undefined && was && (!migrated || isUnmerged(value));
    const names = Object.hasOwn(wasForeign, key) ? wasForeign[key]! : [];
    const problem = isChecked ? problemOf(channel, was, value, names) : undefined;
    if (problem !== undefined) report(key, problem);
    if (value === undefined || problem !== undefined) values[key] = channel.initial();
    else if (!describesValue(channel, value)) values[key] = value;
    else {
      values[key] = withDefaults(channel.schema, value);
      const unknown = foreignNames(channel, value);
      if (unknown.length > 0) foreign[key] = unknown;
    }
  }
  const dropped = isOver(run) || mayBeRenamed ? new Set<string>() : gone;
  return {
    ...rest,
    values,
    tasks: run.tasks.map((task) => withWrites(task, plan, dropped)),
    ...(aside.length > 0 && { aside }),
    ...(Object.keys(foreign).length > 0 && { foreign }),
  };
}

/** Whether stored values have other fields than the graph's schemas, even though the graph's hash has not changed. */
export function hasOtherFields({ values, tasks, foreign }: RunState, plan: Plan): boolean {
  for (const [key, channel] of plan.channels) {
    const value = values[key];
    if (value === undefined || !isOpaque(channel.schema) || !describesValue(channel, value))
      continue;
    if (withDefaults(channel.schema, value) !== value) return true;
    if (foreignNames(channel, value).some((name) => !foreign?.[key]?.includes(name))) return true;
  }
  return tasks.some((task) => {
    const [child, nested] = [childOf(task), plan.nodes.get(task.node)?.nested];
    return child !== undefined && nested !== undefined && hasOtherFields(child, nested.plan);
  });
}

/** Whether a value has come out of a transform whose input has changed since, and has defaults. */
function lacksDefaults(
  schema: z.ZodType,
  { transforms }: RecordedChannel,
  value: unknown,
): boolean {
  if (transforms === undefined) return false;
  const used = new Set<z.core.$ZodPipe>();
  mapParts(schema, value, "output", (part, forms) => {
    for (const form of forms) if (form instanceof z.core.$ZodPipe) used.add(form);
    return part;
  });
  return [...used].some(
    (pipe) =>
      !transforms.some((shape) => isSameShape(pipe, shape)) && hasDefault(pipe["_zod"].def.in),
  );
}

function hasDefault(schema: z.core.$ZodType): boolean {
  try {
    return JSON.stringify(z.toJSONSchema(schema, { io: "input", unrepresentable: "any" })).includes(
      '"default":',
    );
  } catch {
    return false; // without a JSON form, a change of the schema is unknown too
  }
}

function foreignNames({ schema }: Channel, value: unknown): string[] {
  return [...new Set(unknownFields(schema, value, "output").map((path) => String(path.at(-1))))];
}

function problemOf(
  { kind, schema }: Channel,
  was: RecordedChannel,
  value: unknown,
  foreign: readonly string[],
): string | undefined {
  if (kind !== was.kind) return `is ${kind} and was ${was.kind}`;
  // Skip validation if the schema is unchanged: its transforms may have produced a value that it would reject as input.
  if ((kind !== "overwrite" && kind !== "append") || isSameShape(schema, was.shape))
    return undefined;
  if (lacksDefaults(schema, was, value))
    return "has come out of a transform, so it cannot get the defaults of that one's changed input";
  const misfit = schemaMismatchOf(
    schema,
    value,
    (transform, path) =>
      path.some((name) => foreign.includes(String(name))) ||
      (was.transforms ?? []).some((shape) => isSameShape(transform, shape)),
  );
  return misfit && `does not take its value: ${misfit}`;
}

/** Whether the schema describes the value. A reducer's schema is for updates, so the value and the initial value must both match. */
function describesValue(channel: Channel, value: unknown): boolean {
  const { kind, schema } = channel;
  if (kind !== "reduced") return kind === "overwrite" || kind === "append";
  const initial = channel.initial();
  try {
    const isLikeUpdate = isDeepStrictEqual(schema.safeParse(initial).data, initial);
    return (initial === null || isLikeUpdate) && schema.safeParse(value).success;
  } catch {
    return false; // a transform has thrown
  }
}

/** Fills in defaults in the writes of a task that has finished in the current step, because they have yet to be merged. */
function withWrites(task: Task, plan: Plan, dropped: ReadonlySet<string>): Task {
  if (task.state.is !== "done") return task;
  const { result } = task.state;
  const entries = Object.entries(result.writes)
    .filter(([key]) => !dropped.has(key))
    .map(([key, update]) => {
      const schema = plan.channels.get(key)?.schema;
      return [key, schema ? withDefaults(schema, update) : update];
    });
  const writes = Object.fromEntries(entries) as Writes;
  return { ...task, state: { is: "done", result: { ...result, writes } } };
}
