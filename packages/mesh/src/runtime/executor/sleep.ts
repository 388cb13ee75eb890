import { MAX_TIMER_MS, allowUnhandled, raceSignal, type Work, type Scope } from "@plexus/core";
import { awaitPerson } from "./person-waits.ts";

/** Waits until a time in ms since the epoch, on the terms of a wait for a person. */
export async function sleepUntil(work: Work, scope: Scope, dueAt: number): Promise<void> {
  const due = Promise.withResolvers<void>();
  let timer: NodeJS.Timeout | undefined;
  const look = (): void => {
    const leftMs = dueAt - Date.now();
    if (leftMs <= 0) due.resolve();
    else timer = setTimeout(look, Math.min(leftMs, MAX_TIMER_MS)).unref();
  };
  look();
  const unlisten = scope.execution?.running?.workEnd.listen(() => clearTimeout(timer));
  const wait = { dueAt, hasOwnSignal: false, effects: scope.effectKeys, isKept: true };
  try {
    await awaitPerson(work, wait, () => raceSignal(due.promise, scope.signal));
  } catch (error) {
    allowUnhandled(error as Error); // the interrupted work may not have awaited this call yet
    throw error;
  } finally {
    clearTimeout(timer);
    unlisten?.();
  }
}
