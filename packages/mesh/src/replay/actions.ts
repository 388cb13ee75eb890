import {
  RECORDS,
  decodePayload,
  isEffectName,
  loopEffectOf,
  toJson,
  type EffectRecord,
  type WorkOutcome,
} from "@plexus/core";
import { emittedIn } from "../durable/tasks/workers/task-outbox.ts";
import type { EmittedEvent } from "../runtime/sends/emitted-event.ts";
import type { LoggedSend } from "../runtime/sends/send-log.ts";
import type { PastTask } from "./past-tasks.ts";
import { Results, type EffectResult } from "./results.ts";
import { choosing } from "../durable/dead-letters/loop-records.ts";
import { effectName } from "../durable/dead-letters/reruns.ts";

/** One thing that a handler does, such as `emit sorted`, `run mail` or `return`. */
export interface Action {
  readonly name: string;
  /** The key or subject that it goes to, or the hash of an effect's ids. */
  readonly key: string;
  /** As plain JSON. A value that was not logged has the single field `#hash`. */
  readonly value: unknown;
}

/** The actions of one execution of a handler. Times are ms since the epoch. */
export interface Execution {
  readonly actions: readonly Action[];
  /** Those of the effects that run again. */
  readonly results?: readonly EffectResult[];
  /** The shared states that it has read as they are today. */
  readonly states?: readonly string[];
  readonly error?: { readonly code: string; readonly message: string };
  /** Why the handler could not run to its end. Its later actions are unknown. */
  readonly stopped?: string;
  readonly startedAt: number;
  readonly endedAt: number;
}

export function sendsOf({ records }: PastTask): LoggedSend[] {
  return (records.find(({ name }) => name === RECORDS.sendLog)?.value() ?? []) as LoggedSend[];
}

/** The records of a handler's own effects. */
export function effectsOf({ records }: PastTask): EffectRecord[] {
  return records.filter(({ name }) => isEffectName(name));
}

export function effectAction(name: string, input = ""): Action {
  return { name: `run ${name}`, key: input, value: null };
}

/** @param run names the effects that run again, which are compared by their results */
export function recordedExecution(task: PastTask, run: readonly string[]): Execution {
  const rerun = (name: string) => choosing(run, name).length > 0;
  const { records, outcome, startedAt, endedAt } = task;
  const effects = effectsOf(task)
    .filter((one) => one.origin?.within === undefined && !rerun(effectName(one)))
    .map((one) => effectAction(effectName(one), one.origin?.input));
  const sends = sendsOf(task).map(({ name, target, value }) => ({
    name,
    key: target,
    value: typeof value === "string" ? { "#hash": value } : jsonIn(value),
  }));
  const results = resultsIn(effectsOf(task).filter((one) => rerun(effectName(one))));
  const end = ending([...effects, ...sends], outcome, emittedIn(records));
  return { ...end, results, startedAt, endedAt };
}

const orderOf = ({ origin }: EffectRecord) => origin?.order ?? 0;

/** Leaves out the effects inside a tool, or inside an effect that does not run again. */
function resultsIn(chosen: readonly EffectRecord[]): EffectResult[] {
  const isReached = ({ origin }: EffectRecord): boolean => {
    if (origin?.within === undefined) return true;
    const outer = chosen.find(({ name }) => name === origin.within);
    return outer !== undefined && !loopEffectOf(effectName(outer)) && isReached(outer);
  };
  const results = new Results();
  for (const one of chosen.filter(isReached).toSorted((a, b) => orderOf(a) - orderOf(b)))
    results.add(effectName(one), one.origin ?? {}, one.value());
  return results.list();
}

/** Adds a handler's outcome to its actions. A handler that fails emits nothing. */
export function ending(
  actions: readonly Action[],
  outcome: WorkOutcome,
  emitted: readonly EmittedEvent[] = [],
): Pick<Execution, "actions" | "error"> {
  if ("error" in outcome)
    return { actions, error: { code: outcome.error.code, message: outcome.error.message } };
  const returned = { name: "return", key: "", value: toJson(outcome.value) ?? null };
  return { actions: [...actions, ...emitted.map(emitAction), returned] };
}

export function jsonIn(encoded: Uint8Array): unknown {
  return toJson(decodePayload(encoded)) ?? null;
}

function emitAction({ topic, orderKey, payload, filled = [] }: EmittedEvent): Action {
  const value = jsonIn(payload);
  for (const path of filled) {
    const parent = path.slice(0, -1).reduce((within, key) => Object(within)[String(key)], value);
    Reflect.deleteProperty(Object(parent), String(path.at(-1)));
  }
  const parameters = topic.parameters.map((name) => (value as Record<string, string>)[name]);
  return { name: `emit ${topic.name}`, key: orderKey ?? parameters.join("/"), value };
}
