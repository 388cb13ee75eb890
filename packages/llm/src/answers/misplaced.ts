/** Fields that belong in a call's `ask` argument. */
const SETTINGS = [
  "system",
  "attachments",
  "maxTokens",
  "temperature",
  "seed",
  "topP",
  "stop",
  "reasoningEffort",
  "providerOptions",
  "promptCache",
];
/** Fields that belong in a call's `options` argument, and limit the call or loop. */
const BOUNDS = [
  "signal",
  "timeout",
  "budget",
  "tenant",
  "maxSteps",
  "maxCostUsd",
  "effects",
  "key",
];

/**
 * Moves fields that the caller put into the wrong argument of a call. TypeScript catches that mistake only in an object literal, and an
 * ignored limit costs money.
 */
export function sorted<A extends object | string, O extends object>(ask: A, options: O): [A, O] {
  const settings = picked(options, SETTINGS);
  if (typeof ask === "string")
    return [settings ? ({ ...settings, prompt: ask } as A) : ask, options];
  const bounds = picked(ask, BOUNDS);
  if (!settings && !bounds) return [ask, options];
  const asked = Object.entries(ask).filter(([name]) => !BOUNDS.includes(name));
  return [{ ...settings, ...Object.fromEntries(asked) } as A, { ...bounds, ...options }];
}

function picked(from: object, names: readonly string[]): object | undefined {
  let found: Record<string, unknown> | undefined;
  for (const name of names) {
    const value = (from as Record<string, unknown>)[name];
    if (value !== undefined) (found ??= {})[name] = value;
  }
  return found;
}
