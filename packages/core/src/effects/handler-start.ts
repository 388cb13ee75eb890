// Nobody knows at a handler's start whether it will use the string form of `effect`. So every handler starts inside the stack frames and the
// async context that the string form needs later. This file only provides them, and reads neither.
import { AsyncLocalStorage } from "node:async_hooks";

/** The async context in which the string form keeps the state of a branch. */
export const handlerStates = new AsyncLocalStorage<object>();
let starting = 0;

/** Whether a handler is running its code before the first `await`. */
export const isStarting = (): boolean => starting > 0;

/** Calls a handler or node whose effects are replayed, in a fresh async context whose changes do not leak to the caller. */
export function startReplayed<T>(handler: () => T): T {
  starting++;
  try {
    const result = handlerStates.run({}, () => handlerStart(handler));
    return result instanceof Promise ? (outermostBranch(result) as T) : result;
  } finally {
    starting--;
  }
}

/** Awaits a handler, and so marks the end of its async stack traces. */
export async function outermostBranch<T>(handler: Promise<T>): Promise<T> {
  return await handler;
}

/** Calls a handler, and so marks the end of its stack traces until its first `await`. */
export function handlerStart<T>(handler: () => T): T {
  return handler();
}

/** Runs an effect's function, and so marks the stack traces of the code that this function awaits. */
export async function effectBody<T>(run: () => T): Promise<Awaited<T>> {
  return await run();
}

/** Calls a listener's handler or one of its effects, and so marks where the stack traces of follow-ups without an id end. */
export async function outermostCall<T>(handler: () => T): Promise<Awaited<T>> {
  return await handler();
}
