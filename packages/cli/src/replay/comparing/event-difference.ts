import { canonicalJson } from "@plexus/core";
import type { Action, Execution } from "@plexus/mesh";
import { onlyClockMoved, splitReadings } from "./clock-readings.ts";
import { isProse, type Aspect } from "./difference.ts";
import { changedFields } from "./fields.ts";

/** How two executions of a handler differ, the gravest first. */
export const EVENT_KINDS = {
  failure: "Other outcome",
  added: "Would now",
  dropped: "Would no longer",
  order: "Other order",
  input: "Other input",
  key: "Other key",
  value: "Other value",
  answer: "Other answer",
  wording: "Other words",
} as const;

export type EventKind = keyof typeof EVENT_KINDS;

export interface EventAspect extends Aspect<EventKind> {
  /** For other words: the earlier text and the new one. */
  readonly texts?: readonly [string, string];
  /** Why a judge has found another answer. */
  readonly reason?: string;
}

/** How far the clocks of the host, the broker and this machine may differ. */
const SKEW_MS = 2_000;

/**
 * Compares two executions. The order of actions does not count, nor does a time that has moved with
 * the clock. An execution that was stopped lacks nothing, because its rest is unknown.
 */
export function eventAspects(before: Execution, after: Execution): EventAspect[] {
  if (before.error || after.error) {
    if (after.stopped || before.error?.code === after.error?.code) return [];
    return [{ kind: "failure", of: after.error ? `fails with ${after.error.code}` : "succeeds" }];
  }
  const names = new Set([...before.actions, ...after.actions].map(({ name }) => name));
  return [...names].flatMap((name): EventAspect[] => {
    const [old, now] = [named(before, name), named(after, name)];
    if (now.length > old.length) return [{ kind: "added", of: name }];
    if (now.length < old.length) return after.stopped ? [] : [{ kind: "dropped", of: name }];
    return changedFields(old, now)
      .filter(({ values }) => !followClock(values, before, after))
      .map(({ path, values }) => {
        if (!path.startsWith(".value")) return { kind: path ? "key" : "value", of: name };
        return fieldAspect(`${name}: ${path.slice(1)}`, values);
      });
  });
}

/** @param values those of a field in the first execution, and then as many of the second */
export function fieldAspect(of: string, values: readonly unknown[]): EventAspect {
  if (!isFreeText(values)) return { kind: "value", of };
  const half = values.length / 2;
  return {
    kind: "wording",
    of,
    texts: [values.slice(0, half).join("\n"), values.slice(half).join("\n")],
  };
}

/** Short sentences are free text too, unless all are single words, such as "Yes." and "No.". */
function isFreeText(values: readonly unknown[]): boolean {
  if (!values.every((one) => typeof one === "string")) return false;
  if (!values.every((text) => isProse(text) || /[.!?]$/.test(text))) return false;
  return values.some((text) => isProse(text) || text.includes(" "));
}

function named({ actions }: Execution, name: string): Action[] {
  return actions.filter((one) => one.name === name);
}

/** @param values those of a field in the first execution, and then as many of the second */
export function followClock(
  values: readonly unknown[],
  before: Execution,
  after: Execution,
): boolean {
  const [old, now] = [values.slice(0, values.length / 2), values.slice(values.length / 2)];
  const hasMoved = (value: unknown, at: number): boolean => {
    const movedMs = instantOf(now[at]) - instantOf(value);
    if (movedMs === 0) return true;
    if (!Number.isNaN(movedMs))
      return (
        movedMs >= after.startedAt - before.endedAt - SKEW_MS &&
        movedMs <= after.endedAt - before.startedAt + SKEW_MS
      );
    const [first, second] = [readingsOf(value, before), readingsOf(now[at], after)];
    return first.rest === second.rest && onlyClockMoved(first, second);
  };
  return values.length > 0 && old.every(hasMoved);
}

/** The milliseconds of an ISO time. NaN for any other value. */
function instantOf(value: unknown): number {
  return typeof value === "string" && /^\d{4}-\d\d-\d\dT/.test(value) ? Date.parse(value) : NaN;
}

function readingsOf(value: unknown, { startedAt, endedAt }: Execution) {
  return { ...splitReadings(canonicalJson(value)), loadedAt: startedAt, askedAt: endedAt };
}
