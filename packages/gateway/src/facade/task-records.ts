import { topic } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { z } from "zod";

/** Records which caller submitted which task. A topic suits this, because the broker filters it by caller and expires it by age. */
export const TaskRecords = topic("gateway-tasks.{owner}.{id}", {
  description: "Which caller of the gateway has submitted which task",
  durable: { keep: "90d" },
  schema: z.object({
    owner: z.string(),
    id: z.string(),
    agent: z.string(),
    capability: z.string(),
    createdAt: z.number(),
    meta: z.record(z.string(), z.unknown()),
  }),
});
export type TaskRecord = z.output<typeof TaskRecords.schema>;

/** Growing time windows in ms, searched in turn for a caller's newest tasks. For a busy caller, the first window fills the page. */
const WINDOWS_MS = [60_000, 3_600_000, 86_400_000, Infinity];

const newestFirst = (a: TaskRecord, b: TaskRecord) =>
  b.createdAt - a.createdAt || b.id.localeCompare(a.id);

/** The newest records of a caller that match and are older than `before`. */
export async function newestRecords(
  mesh: Mesh,
  owner: string,
  limit: number,
  before: TaskRecord | undefined,
  matches: (record: TaskRecord) => boolean,
): Promise<TaskRecord[]> {
  const found = new Map<string, TaskRecord>();
  const sorted = () => [...found.values()].toSorted(newestFirst);
  for (const window of WINDOWS_MS) {
    const time = (before?.createdAt ?? Date.now()) - window;
    const take = (record: TaskRecord): void => {
      if (
        record.createdAt < time ||
        (before && newestFirst(before, record) >= 0) ||
        !matches(record)
      )
        return;
      found.set(record.id, record);
      if (found.size > 2 * limit) for (const { id } of sorted().slice(limit)) found.delete(id);
    };
    await using reader = await mesh.subscribe(TaskRecords, take, {
      where: { owner },
      from: time > 0 ? { time } : "all",
    });
    await reader.caughtUp;
    if (found.size >= limit) break;
  }
  return sorted().slice(0, limit);
}
