import { setImmediate } from "node:timers"; // imported, so that one test's fake timers cannot block later tests

const SETTLED = Promise.resolve();
let works: (() => void)[] = [];

/** Runs `work` after this event loop turn has handled all I/O. The messages that these callbacks send leave in one socket write. */
export function atTurnEnd(work: () => void): void {
  if (works.push(work) === 1) setImmediate(endTurn);
}

function endTurn(): void {
  const due = works;
  works = [];
  for (const work of due) soon(work); // separate microtasks, so that one exception does not skip the rest
}

/** A cheaper `queueMicrotask` for hot paths. Node's version allocates an async resource on every call. */
export function soon(work: () => void): void {
  void SETTLED.then(work);
}
