import type { ThreadState } from "@plexus/core";
import { isBusy, readState } from "../log/state.ts";
import type { StoredLog } from "./backwards.ts";

/** Whether a turn runs or waits in a thread of this state. A thread also sleeps for its jobs, so only its log shows a postponed turn. */
export async function readBusy(
  { store, thread }: StoredLog,
  { state, position: upTo }: { readonly state: ThreadState; readonly position: number },
): Promise<boolean> {
  return typeof state === "object"
    ? isBusy(readState(await store.read(thread, { upTo })))
    : state === "busy";
}
