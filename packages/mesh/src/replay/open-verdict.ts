import { quote } from "@plexus/core";
import type { CancelLink } from "../durable/tasks/cancel-links.ts";
import type { OpenTask, Stop } from "./open-task.ts";

/** The verdict on one open task or event under the new code. */
export type OpenVerdict =
  | { readonly verdict: "continues"; readonly why?: undefined }
  /** With `notice`, the work continues too. With `unjudged`, it is unknown whether it does. */
  | { readonly verdict: "notice" | "fails" | "unjudged"; readonly why: string };

/** The children and questions that a task has waited for under the earlier code. */
export interface Waits {
  readonly children: readonly CancelLink[];
  readonly questions: readonly CancelLink[];
  /** Those of the questions that have no answer yet. */
  readonly open: readonly CancelLink[];
}

export const CONTINUES: OpenVerdict = { verdict: "continues" };

/** True once the handler has come to all that the task has recorded or waits for. */
export function hasCaughtUp(task: OpenTask, { open, children }: Waits): boolean {
  const hasLinks = [...open, ...children].every((link) => task.followed.has(link));
  const waitsAsBefore = hasLinks || task.stops.some(({ at }) => at === "approval");
  return waitsAsBefore && task.unreached.length === 0;
}

/** Judges a handler that has returned or has come to rest. */
export function judge(task: OpenTask, waits: Waits): OpenVerdict {
  const { stops, unreached } = task;
  const has = (kind: Stop["at"]) => stops.some(({ at }) => at === kind);
  const lacks = (links: readonly CancelLink[]) => links.some((link) => !task.followed.has(link));
  const obstacle = stops.map(obstacleIn).find((text) => text !== undefined);

  const rekeyed = unreached.find((name) =>
    stops.some((stop) => stop.at === "effect" && stop.name === name),
  );
  if (rekeyed !== undefined) {
    const why = `The key of the recorded effect ${quote(rekeyed)} has changed, so the effect would run again.`;
    return { verdict: "fails", why };
  }
  if (unreached.length > 0) {
    const effect = `the recorded effect ${quote(unreached[0])}`;
    if (obstacle !== undefined) {
      const why = `Before the handler reaches ${effect}, ${obstacle}. If that replaces the effect, it is paid twice.`;
      return { verdict: "unjudged", why };
    }
    // A new answer is awaited first, and what follows it cannot be tried.
    if (has("question"))
      return {
        verdict: "unjudged",
        why: `A question would be asked anew before the handler reaches ${effect}.`,
      };
    return { verdict: "fails", why: `The handler no longer reaches ${effect}.` };
  }
  const missesEarlierSend = task.skipsSends || lacks(waits.children);
  if (has("send") && missesEarlierSend) {
    const why = `Before the handler reaches what the task has sent, ${obstacle}. If a key or an id has changed, it is sent twice.`;
    return { verdict: "unjudged", why };
  }
  if (has("question") && lacks(waits.questions))
    return {
      verdict: "notice",
      why: "A question would be asked anew, and no earlier answer counts for it.",
    };
  const waitsAsBefore = has("approval") || !lacks(waits.open);
  if (waitsAsBefore) return CONTINUES;
  if (obstacle === undefined)
    return { verdict: "notice", why: "The handler no longer waits for its open question." };
  const why = `Its open question was not compared, because first ${obstacle}.`;
  return { verdict: "notice", why };
}

function obstacleIn(stop: Stop): string | undefined {
  if (stop.at === "effect") return `it would run ${quote(stop.name)}, which has no record`;
  return stop.at === "send" ? stop.why : undefined;
}
