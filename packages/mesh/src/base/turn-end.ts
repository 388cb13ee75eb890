import { setImmediate } from "node:timers"; // fake timers of one test must not hold up all that come later
import { soon } from "./soon.ts";

let works: (() => void)[] = [];

/** Runs `work` when this turn of the event loop has handled all that has arrived. What such works send leaves in one write. */
export function atTurnEnd(work: () => void): void {
  if (works.push(work) === 1) setImmediate(endTurn);
}

function endTurn(): void {
  const due = works;
  works = [];
  for (const work of due) soon(work); // each by itself: one that throws keeps no other from running
}
