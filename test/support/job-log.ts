import type { ConversationEntry, ThreadCall } from "@plexus/core";
import type { OwnedLog } from "../../packages/assistant/src/host/owned-log.ts";
import * as decide from "../../packages/assistant/src/jobs/decisions.ts";
import type { NewJob } from "../../packages/assistant/src/log/protocol/job-commands.ts";
import type { JobRecord } from "../../packages/assistant/src/log/jobs.ts";
import { apply } from "../../packages/assistant/src/log/state.ts";
import { fold, start } from "./entries.ts";

/** A conversation that only folds its entries. Its turn has opened one job, with the key `k` and a deadline of a minute. */
export function logWithJob(given: Partial<NewJob> = {}) {
  const state = fold([start()]);
  const entries: ConversationEntry[] = [];
  const add = (event: ConversationEntry) => {
    const before = entries.push(event);
    apply(state, { event, position: before + 1, at: Date.now() }, before);
  };
  const log = { state, add, thread: {} } as OwnedLog;
  const work = { key: "k", turn: state.turn!.id, input: { note: "Call" }, deadlineMs: 60_000 };
  const job: NewJob = { kind: "tool", name: "print", work, max: 1, ...given };
  decide.open(log, job);
  const begin = () => decide.fetch(log, { key: "k", begins: true }, { thread: "c" } as ThreadCall);
  const record: JobRecord = state.jobs!.records.get("job-1")!;
  return { log, entries, job, begin, record };
}
