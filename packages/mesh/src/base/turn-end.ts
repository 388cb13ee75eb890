import { setImmediate } from "node:timers"; // a test's fake timers must not hold up a connection
import { soon } from "./soon.ts";

let works: (() => void)[] = [];
let finals: (() => void)[] = [];
let scheduled = false;
let ending = false;

/** Runs `work` when this turn of the event loop has handled all that has arrived. What such works send leaves in one write. */
export function atTurnEnd(work: () => void): void {
  works.push(work);
  schedule();
}

/** Runs `work` behind all that {@link atTurnEnd} has for this turn, also if one of those asks for it. */
export function afterTurn(work: () => void): void {
  finals.push(work);
  if (!ending) schedule();
}

function schedule(): void {
  if (scheduled) return;
  scheduled = true;
  setImmediate(end);
}

function end(): void {
  const due = works;
  works = [];
  scheduled = false;
  ending = true;
  for (const work of due) soon(work); // each by itself: one that throws keeps no other from running
  soon(finish);
}

function finish(): void {
  const due = finals;
  finals = [];
  ending = false;
  for (const work of due) work();
}
