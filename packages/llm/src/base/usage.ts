import type { Usage } from "./model.ts";

export const NO_USAGE: Usage = { inputTokens: 0, outputTokens: 0, cachedTokens: 0 };

/** What callers are told of several attempts or steps. */
export function addUsage(a: Usage, b: Usage): Usage {
  const reasoningTokens = (a.reasoningTokens ?? 0) + (b.reasoningTokens ?? 0);
  return {
    inputTokens: a.inputTokens + b.inputTokens,
    outputTokens: a.outputTokens + b.outputTokens,
    ...(reasoningTokens === 0 ? {} : { reasoningTokens }),
    cachedTokens: a.cachedTokens + b.cachedTokens,
    ...((a.estimated ?? b.estimated) && { estimated: true }),
  };
}
