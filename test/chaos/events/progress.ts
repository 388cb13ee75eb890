import { setTimeout as sleep } from "node:timers/promises";

const STALLED_MS = 90_000;

/** Waits until a count reaches its goal. Returns false if the count stands still for 90 s. */
export async function reaches(
  count: () => number | Promise<number>,
  goal: number,
  everyMs = 20,
): Promise<boolean> {
  for (let last, sinceMs = 0; ; await sleep(everyMs)) {
    const now = await count();
    if (now >= goal) return true;
    if (now !== last) [last, sinceMs] = [now, performance.now()];
    if (performance.now() - sinceMs > STALLED_MS) return false;
  }
}
