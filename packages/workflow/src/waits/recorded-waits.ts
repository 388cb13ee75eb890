import type { Asked, Offer, Task } from "../model/run.ts";
import { isKept } from "../model/task.ts";

/** A wait of an earlier attempt. */
export interface RecordedWait {
  readonly to: Asked;
  /** The index of its accepted answer, or the value that has arrived for it. */
  has: number | Offer;
}

/** Returns the `what` of a question. An answer counts only for a wait with the same. */
export function questionOf(name: string | undefined, digest: string, input?: string): string {
  return `question ${JSON.stringify(name ?? null)} ${digest}${input ? ` @${input}` : ""}`;
}

/** Names a kind of wait in a message: `sleep`, `until`, `event paid` or `question`. */
export function labelOf(what: string): string {
  return what.startsWith("question") ? "question" : what;
}

/** The default key of a wait: its kind, within the enclosing effect. */
export function defaultKey({ within, what }: Pick<Asked, "within" | "what">): string {
  return JSON.stringify([within, what]);
}

/** The answers to named questions, which are stored among the task's effects. */
function keptAnswers({ effects, origins = {} }: Task): Offer[] {
  return Object.keys(effects)
    .filter((name) => !Object.hasOwn(origins, name) && isKept(name, effects[name]))
    .map((name) => effects[name] as Offer);
}

/** Every wake-up value that a task has stored. Of two for one wait, the valid one comes first. */
export function offersOf(task: Task, kept = keptAnswers(task)): Offer[] {
  const { offer, spare = [] } = task;
  return [...kept, ...(offer ? [offer] : []), ...spare.toReversed()];
}

/** The waits of a task that have an answer or a wake-up value. Accepted answers keep their order. */
function recordedWaits(task: Task, offers = offersOf(task)): RecordedWait[] {
  const waits = new Map<string, RecordedWait>();
  const add = (to: Asked | undefined, has: number | Offer): void => {
    if (to !== undefined && !waits.has(to.id)) waits.set(to.id, { to, has });
  };
  for (const [index, to] of Object.entries(task.asked ?? {})) add(to, Number(index));
  for (const offer of offers) add(offer.to, offer);
  return [...waits.values()];
}

/** The waits of a task's earlier attempts. Reading them scans all its records, so an attempt does that once. */
export interface EarlierWaits {
  readonly recorded: readonly RecordedWait[];
  /** The names under which answers are stored among the effects. */
  readonly occupied: readonly string[];
  /** True if one of the earliest releases has recorded a wait of the task, only by its position. */
  readonly isPositional: boolean;
  /** True if the task began under a release that allowed repeats without a key. */
  readonly isCounted: boolean;
}

export function earlierWaits(task: Task): EarlierWaits {
  const { answers, asked = {}, origins = {} } = task;
  const kept = keptAnswers(task);
  const offers = offersOf(task, kept);
  const recorded = recordedWaits(task, offers);
  const isPositional = offers.some(({ to }) => !to) || answers.some((_, index) => !asked[index]);
  const isCounted =
    isPositional ||
    recorded.some(({ to }) => to.key === undefined && !to.once) ||
    Object.values(origins).some(({ order }) => order === undefined);
  return { recorded, occupied: kept.map((one) => one.asked!.name), isPositional, isCounted };
}

/** True if an earlier release has recorded the wait beside other branches of its node. */
export function ranBesideOthers({ parallel, branch, others }: Asked): boolean {
  return parallel !== undefined || branch !== undefined || others !== undefined;
}

/** Returns a kind of wait whose records, of an earlier release, cannot be matched exactly. */
export function ambiguousWait(task: Task): string | undefined {
  const unkeyed = recordedWaits(task).flatMap(({ to }) => (to.key === undefined ? to : []));
  for (const alike of Map.groupBy(unkeyed, defaultKey).values()) {
    // A replay in which an effect succeeds skips its back-off, and a later sleep would get that.
    const isBackOff = alike.some(({ caught }) => caught !== undefined);
    const isParallelRepeat = alike.length > 1 && alike.some(ranBesideOthers);
    if (isBackOff || isParallelRepeat) return labelOf(alike[0]!.what);
  }
  return undefined;
}
