import { ambiguousName, type EffectRecord } from "@plexus/core";
import type { Task } from "../model/run.ts";
import { isKept } from "../model/task.ts";
import { ambiguousWait } from "./recorded-waits.ts";

/** The records of a task's effects, without the answers to its named questions. */
export function effectRecords(task: Task, copy: (value: unknown) => unknown): EffectRecord[] {
  const { effects, voids = [], origins = {} } = task;
  return [...new Set([...Object.keys(effects), ...voids])].flatMap((name) => {
    const origin = Object.hasOwn(origins, name) ? origins[name] : undefined;
    const value = effects[name];
    if (origin === undefined && isKept(name, value)) return [];
    // A node cannot change a string or a number, so only objects are copied.
    return { name, origin, value: () => (typeof value === "object" ? copy(value) : value) };
  });
}

/** The effect or the kind of wait whose numbered records no code can match to a node's calls. */
export function doubtfulName(task: Task): string | undefined {
  return ambiguousName(effectRecords(task, (value) => value)) ?? ambiguousWait(task);
}
