// A sliding window of the tokens of the last minute. It has ages and no times, because the
// processes that share it have different clocks.

/** The tokens of the calls that have started within one second. Its age is negative until that ends. */
type Slot = readonly [id: number, ageMs: number, tokens: number];

/** The slots of the last minute, oldest first. */
export type TokenWindow = readonly Slot[];

const MINUTE_MS = 60_000;
const SLOT_MS = 1_000;

/** The window after some time. @param refunds the unused tokens, by the id of their slot */
export function windowAfter(
  window: TokenWindow,
  elapsedMs: number,
  refunds: ReadonlyMap<number, number>,
): TokenWindow {
  return window
    .map(([id, ageMs, tokens]): Slot => [id, ageMs + elapsedMs, tokens - (refunds.get(id) ?? 0)])
    .filter(([, ageMs]) => ageMs < MINUTE_MS);
}

/** Adds tokens to the last slot, or to a new one with `newId` if that has ended. */
export function withTokens(window: TokenWindow, tokens: number, newId: number): TokenWindow {
  const [id, ageMs, earlier] = window.at(-1) ?? [newId, 0, 0];
  if (ageMs >= 0) return [...window, [newId, -SLOT_MS, tokens]];
  return [...window.slice(0, -1), [id, ageMs, earlier + tokens]];
}

export function tokensIn(window: TokenWindow): number {
  return window.reduce((sum, [, , tokens]) => sum + tokens, 0);
}

/** Milliseconds until the window holds fewer than `limit` tokens. */
export function fullForMs(window: TokenWindow, limit: number): number {
  let sum = 0;
  for (const [, ageMs, tokens] of window.toReversed()) {
    sum += tokens;
    if (sum >= limit) return MINUTE_MS - ageMs;
  }
  return 0;
}
