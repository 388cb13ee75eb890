import { editedTaskId } from "../../base/event-task-id.ts";
import { KEY_HASH } from "../../messaging/topics/event-labels.ts";
import { headsBackward } from "../../messaging/topics/header-scan.ts";
import { taskIdOf } from "../listeners/event-tasks.ts";
import type { Progress } from "../listeners/position.ts";
import type { StoredSubscription } from "../listeners/status.ts";
import { eventOf } from "../tasks/message.ts";
import type { EventMatch } from "./topic-search.ts";
import { taskId } from "../../transport/tasks/task-lane.ts";

/** An event's place in its topic. */
export type Place = Pick<EventMatch, "sequence" | "storedAt">;

const LOOK_BACK = 100_000; // how many sequences before an event its group may begin
const MAX_EARLIER = 2_500; // and how many headers are read in that range
const FIRST_SPAN = 32;

/** The ids that a listener's tasks have if they begin with an event: one for each name and rewind. */
export function taskIdsOf(
  name: string,
  { epoch, rewound = [], renamedFrom = name }: Pick<Progress, "epoch" | "rewound" | "renamedFrom">,
  { sequence, storedAt }: Place,
): string[] {
  const epochs = [...rewound.map(([former]) => former), epoch];
  return [...new Set([renamedFrom, name])]
    .flatMap((one) => epochs.map((each) => taskIdOf(one, each, sequence, storedAt)))
    .flatMap((id) => [id, editedTaskId(id)]);
}

/** Finds the ended task whose group has an event, among those of earlier events of its key. */
export async function endedGroupOf(
  { agent, capability, tasks, topics }: Omit<StoredSubscription, "log" | "position">,
  progress: Parameters<typeof taskIdsOf>[1] & Pick<Progress, "stream" | "subject">,
  event: Omit<EventMatch, "by">,
): Promise<string[]> {
  const { js, store } = tasks;
  const { keyHash, sequence, eventId } = event;
  const source = { stream: progress.stream, subject: keyHash ? progress.subject : event.subject };
  const range = { first: Math.max(1, sequence - LOOK_BACK), last: sequence - 1, span: FIRST_SPAN };
  let left = MAX_EARLIER;
  for await (const heads of headsBackward(topics, source, range)) {
    const subjects = heads
      .filter((head) => !keyHash || Number(head.header(KEY_HASH)) === keyHash)
      .flatMap((head) => taskIdsOf(`${agent}.${capability}`, progress, head))
      .map((id) => store.endOf(id));
    const results = (await Array.fromAsync(js.lastPages(store.results, subjects))).flat();
    const own = results.filter((result) => eventOf(result)?.ids?.includes(eventId));
    left -= heads.length;
    if (own.length > 0 || left <= 0) return own.map(taskId);
  }
  return [];
}
