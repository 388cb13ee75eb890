import { MeshError, token, type TaskState } from "@plexus/core";
import { storedEventId } from "../../../base/event-task-id.ts";
import { isOfKey, keyedId } from "../keyed-task.ts";
import type { FoundTask } from "./task-digest.ts";

/** Selects tasks for a search or a bulk action. */
export interface TaskFilter {
  readonly agent?: string | undefined;
  readonly capability?: string | undefined;
  /** A task state, or `dead` to select the dead letters. */
  readonly state?: TaskState | "dead" | undefined;
  /** Matches an id or its start or end, a whole key, an event's whole id or key, or part of an error's code or message (case-insensitive). */
  readonly text?: string | undefined;
}

const STATES = "submitted working input_required completed failed canceled rejected dead".split(
  " ",
);
const PART_OF_ID = /^[0-9A-HJKMNP-TV-Z]{4,26}$/;

/** Returns a predicate for every field of a filter except `state`. Throws `INVALID_INPUT` for an invalid filter. */
export function matcherOf(filter: TaskFilter): (task: FoundTask) => boolean {
  const { agent, capability, state, text } = filter;
  if (state !== undefined && !STATES.includes(state)) {
    const problem = `There is no state ${JSON.stringify(state)}; use ${STATES.join(", ")}.`;
    throw new MeshError("INVALID_INPUT", problem);
  }
  if (agent !== undefined) token("Agent", agent);
  if (capability !== undefined) token("Capability", capability);
  const hasText = text === undefined ? undefined : textMatcher(text);
  return (task) =>
    (agent === undefined || task.agent === agent) &&
    (capability === undefined || task.capability === capability) &&
    (hasText === undefined || hasText(task));
}

function textMatcher(text: string): (task: FoundTask) => boolean {
  const lower = text.trim().toLowerCase();
  // Refuse empty text, so that an unset variable in a script cannot select every task.
  if (lower === "") throw new MeshError("INVALID_INPUT", "The text to search for is empty.");
  const upper = lower.toUpperCase();
  const eventId = storedEventId(text);
  const mayBeId = PART_OF_ID.test(upper);
  const hasKey = keyMatcher(text);
  return (task) => {
    const { id, handles } = task;
    if (handles?.id === eventId) return true;
    if (handles?.ids?.includes(eventId) || handles?.externalIds?.includes(eventId)) return true;
    if (mayBeId && (id.startsWith(upper) || id.endsWith(upper))) return true;
    const why = task.error ?? task.waitsFor;
    if (why && `${why.code}: ${why.message}`.toLowerCase().includes(lower)) return true;
    if (task.about?.toLowerCase().includes(lower)) return true;
    return hasKey(task);
  };
}

/** Moves the tasks that have this key, or whose event has it, before the others. */
export function keysFirst(tasks: readonly FoundTask[], key: string): FoundTask[] {
  const parts = Map.groupBy(tasks, keyMatcher(key));
  return (parts.get(true) ?? []).concat(parts.get(false) ?? []);
}

function keyMatcher(text: string): (task: FoundTask) => boolean {
  // Keys are not stored, so derive the task id from the text and compare ids.
  const keyed = new Map<string, Map<string, string[]>>();
  const idsOfKey = ({ agent, capability }: FoundTask): string[] => {
    const known = keyed.getOrInsertComputed(agent, () => new Map<string, string[]>());
    return known.getOrInsertComputed(capability, () => [
      keyedId(agent, capability, text),
      keyedId("*", capability, text),
    ]);
  };
  return (task) => task.handles?.key === text || idsOfKey(task).some((id) => isOfKey(task.id, id));
}
