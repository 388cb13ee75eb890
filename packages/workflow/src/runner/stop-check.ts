import { canceledError } from "@plexus/core";
import type { RunEvent } from "../model/event.ts";

/** Resolves to the reason why a run must stop, or to undefined if the run may continue. */
export type StopCheck = () => Promise<string | undefined>;

/** Wraps a stop check in a function that cancels the run and rejects when the check returns a reason. */
export function cancelingOn(
  check: StopCheck | undefined,
  run: { readonly active: boolean; take(event: RunEvent): boolean },
): (() => Promise<void>) | undefined {
  if (check === undefined) return undefined;
  return async () => {
    const reason = await check();
    if (reason === undefined) return;
    if (run.active) run.take({ type: "cancel", reason });
    throw canceledError(reason);
  };
}
