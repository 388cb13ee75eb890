// A sliding window of the tokens of the last minute. It has ages and no times, because the
// processes that share it have different clocks.

/**
 * The tokens of the calls that have started within one second, and how many of these calls still
 * run. Its age is negative until that second ends.
 */
type Slot = readonly [id: number, ageMs: number, tokens: number, running?: number];

/** A number of calls, and their tokens. */
export interface Share {
  readonly calls: number;
  readonly tokens: number;
}

export const NO_SHARE: Share = { calls: 0, tokens: 0 };

/** The slots of the last minute, oldest first. */
export type TokenWindow = readonly Slot[];

const MINUTE_MS = 60_000;
const SLOT_MS = 1_000;

/** The window after some time. @param refunds the ended calls and their unused tokens, by slot */
export function windowAfter(
  window: TokenWindow,
  elapsedMs: number,
  refunds: ReadonlyMap<number, Share>,
): TokenWindow {
  return window
    .map(([id, ageMs, tokens, running = 0]): Slot => {
      const refund = refunds.get(id) ?? NO_SHARE;
      return [id, ageMs + elapsedMs, tokens - refund.tokens, running - refund.calls];
    })
    .filter(([, ageMs]) => ageMs < MINUTE_MS);
}

/** Adds calls to the last slot, or to a new one with `newId` if that has ended. */
export function withCalls(window: TokenWindow, added: Share, newId: number): TokenWindow {
  if (added.calls === 0) return window;
  const [id, ageMs, tokens, running = 0] = window.at(-1) ?? [newId, 0, 0];
  if (ageMs >= 0) return [...window, [newId, -SLOT_MS, added.tokens, added.calls]];
  return [...window.slice(0, -1), [id, ageMs, tokens + added.tokens, running + added.calls]];
}

/** True if a call of the last minute still runs, and so may give tokens back. */
export function hasRunningCalls(window: TokenWindow): boolean {
  return window.some(([, , , running = 0]) => running > 0);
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
