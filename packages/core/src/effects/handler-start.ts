/** Calls a listener's handler or one of its effects, and so marks where the stack traces of follow-ups without an id end. */
export async function outermostCall<T>(handler: () => T): Promise<Awaited<T>> {
  return await handler();
}
