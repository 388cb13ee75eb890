/** Calls `then` after the microtask queue has drained, and before any timer or I/O. */
export function afterMicrotasks(then: () => void): void {
  queueMicrotask(() => process.nextTick(then));
}
