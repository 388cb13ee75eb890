import { MeshError, didYouMean, isObject, isToken, quote, toMs, type Duration } from "@plexus/core";
import { ifReadable } from "../base/expected-errors.ts";

/** An age with its unit, such as `"30d"` or `"12h"`. */
type Age = Exclude<Duration, number>;

/** How long a mesh keeps finished work. Kinds of data that the policy omits are not deleted. */
export interface Retention {
  /** The age of finished workflow threads, from their last record. Give one age, or an age per graph with `"*"` as the default. */
  readonly threads?: Age | Readonly<Record<string, Age | "forever">> | undefined;
  /** The age of conversations with no running turn or open question, from their last entry. Give one age, or one per assistant. */
  readonly conversations?: Age | Readonly<Record<string, Age | "forever">> | undefined;
  /** The age of the budgets of single runs, requests, turns and conversations, from their last use. */
  readonly budgets?: Age | undefined;
  /** The age of the names of free locks and leases, from their last use. */
  readonly locks?: Age | undefined;
  /** The age of events that no subscriber needs any more. Give one age, or one per durable topic. */
  readonly topics?: Age | Readonly<Record<string, Age | "forever">> | undefined;
  /** The age of events, by journal name. */
  readonly journals?: Readonly<Record<string, Age | "forever">> | undefined;
  /** The age of old file contents in workspaces, from when the file was overwritten or deleted. */
  readonly contents?: Age | undefined;
  /** The age of entries in the audit trail. */
  readonly audit?: Age | undefined;
  /** The age of task results, and of the effects of tasks that are neither queued nor dead letters. Stays in force after the prune. */
  readonly results?: Age | undefined;
  /** The age of dead letters. The broker keeps enforcing this age after the prune. */
  readonly deadLetters?: Age | undefined;
}

/** Options of `mesh.prune`. */
export interface PruneOptions {
  /** Reports what would be deleted, without changing anything. Default false. */
  readonly dryRun?: boolean | undefined;
  /** Deletes the results that have the given age now, without keeping that age in force. Default false. */
  readonly once?: boolean | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** The amount that a prune has deleted from one store, or would delete in a dry run. */
export interface PrunedPlace {
  readonly kind: keyof Retention;
  /** The name of the graph, assistant, topic, journal or stream. */
  readonly name: string;
  /** The number of deleted threads, conversations, budgets or file contents. For other kinds, the number of messages. */
  readonly deleted: number;
  /** The freed bytes, estimated from the average size of the stream's messages. */
  readonly bytes: number;
  /** The reason why some data that was old enough could not be deleted. */
  readonly problem?: string;
}

/** The result of `mesh.prune`. */
export interface PruneReport {
  readonly dryRun: boolean;
  readonly places: readonly PrunedPlace[];
}

const FORMS = {
  threads: "either",
  conversations: "either",
  budgets: "age",
  journals: "names",
  contents: "age",
  audit: "age",
  results: "age",
  deadLetters: "age",
  locks: "age",
  topics: "either",
} as const satisfies Record<keyof Retention, string>;
const TOPIC_NAME = /^[\w.{}$-]+$/;
/** The minimum age for task data. The broker would treat an age of 0 as "keep forever". */
const LEAST_OF_TASKS_MS = 1_000;

/** Throws `INVALID_INPUT` for an invalid {@link Retention}. Ages must have a unit, because a mistake would delete too much. */
export function checkRetention(policy: Retention): void {
  if (!isObject(policy)) throw invalid('it is an object, such as { threads: "30d" }');
  const kinds = Object.keys(FORMS);
  for (const [kind, given] of Object.entries(policy)) {
    if (!kinds.includes(kind)) {
      throw invalid(`it has ${kinds.join(", ")}, and no ${quote(kind)}`, didYouMean(kind, kinds));
    }
    if (given === undefined) continue;
    const form = FORMS[kind as keyof Retention];
    if (form === "names" && !isObject(given)) {
      throw invalid(`${kind} has an age for each name, such as { orders: "90d" }`);
    }
    if (form === "age" || !isObject(given)) checkAge(kind, given);
    else {
      for (const [name, age] of Object.entries(given)) {
        const isName = kind === "topics" ? TOPIC_NAME.test(name) : isToken(name);
        if (!isName && (name !== "*" || form === "names"))
          throw invalid(`${quote(name)} in ${kind} is no name`);
        if (age !== "forever") checkAge(`${kind}.${name}`, age);
      }
    }
  }
  for (const kind of ["results", "deadLetters"] as const) {
    if (toMs((policy as Retention)[kind] ?? LEAST_OF_TASKS_MS) < LEAST_OF_TASKS_MS)
      throw invalid(`${kind} is at least "1s"`);
  }
}

/** Returns the retention age for a name, in ms, or undefined if the data is kept forever. */
export function ageOf(ages: Retention["threads"], name: string): number | undefined {
  const age = typeof ages === "object" ? ages[Object.hasOwn(ages, name) ? name : "*"] : ages;
  return age === undefined || age === "forever" ? undefined : toMs(age);
}

function checkAge(what: string, age: unknown): void {
  if (typeof age === "string" && ifReadable(() => toMs(age as Age)) !== undefined) return;
  throw invalid(`${what} is an age with its unit, such as "30d" or "12h", not ${quote(age)}`);
}

function invalid(text: string, advice = ""): MeshError {
  return new MeshError("INVALID_INPUT", `retention: ${text}.${advice}`);
}
