// Work that fails with `DOUBTFUL_EFFECT` keeps its place in its key's order. Its host stores the
// dead letter, keeps the work open, and reads here what an operator has decided.
import { DEFAULT_TENANT, isDoubtful } from "@plexus/core";
import type { LetterState } from "../../base/failed-work.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import { HistoryEvidence } from "../../transport/jetstream/history-evidence.ts";
import type { TaskLane } from "../../transport/tasks/task-lane.ts";
import type { TaskServices } from "../tasks/services.ts";
import { summarize } from "./dead-letter.ts";
import { findLetter } from "./dead-letters.ts";

/** A retry or a failure may move the letter during these reads, so they follow it on its way. */
export async function letterState(
  services: TaskServices,
  { agent, capability }: Pick<TaskLane, "agent" | "capability">,
  id: string,
): Promise<LetterState> {
  const { js, store, runtime } = services;
  const isListed = async (): Promise<boolean> => {
    const letter = await findLetter(services, id);
    return letter !== undefined && isDoubtful({ code: summarize(letter).reason });
  };
  if (await isListed()) return "pending";
  if (runtime.link.clustered)
    await noneWithoutStream(new HistoryEvidence(js, store.dead).assertMajority());
  // `store.queued` could return the work's pin, which has the same id.
  const retry = runtime.subjects.task(agent, capability, "normal", DEFAULT_TENANT, id);
  if (await noneWithoutStream(js.last(store.tasks, retry))) return "pending";
  if (await isListed()) return "pending";
  return (await noneWithoutStream(store.result(id))) ? "retried" : "none";
}
