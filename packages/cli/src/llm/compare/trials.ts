import { mapConcurrently, toMeshError, toTimerMs, type Duration } from "@plexus/core";
import type { Answer, Ask, GroupSpec, Models, NamedBudget } from "@plexus/llm";
import type { Judge, Verdict } from "./judge.ts";
import type { Prompt } from "./prompt.ts";

/** The result of asking one model one prompt. */
export interface Trial extends Verdict {
  readonly model: string;
  readonly place: string;
  readonly prompt: string;
  /** The model's latency in ms, excluding the time of the check. */
  readonly ms: number;
  readonly answer?: string;
  /** The error code, if the model gave no answer. */
  readonly error?: string;
  readonly cutOff?: true;
  /** Null if the price is unknown. */
  readonly costUsd: number | null;
  readonly tokens: number;
  readonly escalated?: boolean;
}

export interface Comparison {
  readonly llm: Models;
  readonly groups: Readonly<Record<string, GroupSpec>>;
  readonly names: readonly string[];
  readonly judge: Judge;
  /** The cost so far of the model that judges the answers. */
  readonly judged: { readonly usd: number; readonly unpriced: boolean };
  readonly settings: Pick<Ask, "system" | "temperature" | "seed">;
  readonly capsOf: (name: string) => NamedBudget[];
  readonly concurrency: number;
  readonly timeout: Duration | undefined;
  readonly signal: AbortSignal;
}

export interface Outcome {
  /** One element for each prompt that all models were asked, holding each model's result for that prompt. */
  readonly rounds: readonly (readonly Trial[])[];
  /** The total cost, including prompts that only some of the models were asked. */
  readonly spentUsd: number;
  readonly unpriced: boolean;
  readonly stopped?: "cap" | "interrupted" | undefined;
}

/** Asks all models one prompt after the other, so that a comparison that ends early is still fair. */
export async function runTrials(
  comparison: Comparison,
  prompts: readonly Prompt[],
  onRound: () => void,
): Promise<Outcome> {
  let spentUsd = 0;
  let unpriced = false;
  let capped = false;
  const rounds = await mapConcurrently(prompts, comparison.concurrency, async (prompt) => {
    if (capped || comparison.signal.aborted) return undefined;
    const round: Trial[] = [];
    for (const name of comparison.names) {
      const one = await trial(comparison, name, prompt);
      spentUsd += one.costUsd ?? 0;
      unpriced ||= one.costUsd === null;
      capped ||= one.error === "BUDGET_EXCEEDED";
      if (one.error === "BUDGET_EXCEEDED" || comparison.signal.aborted) return undefined;
      round.push(one);
    }
    onRound();
    return round;
  });
  const stopped = comparison.signal.aborted ? "interrupted" : capped ? "cap" : undefined;
  return {
    rounds: rounds.filter((round) => round !== undefined),
    spentUsd: Number((spentUsd + comparison.judged.usd).toFixed(9)),
    unpriced: unpriced || comparison.judged.unpriced,
    stopped,
  };
}

async function trial(
  comparison: Comparison,
  model: string,
  { place, messages, row }: Prompt,
): Promise<Trial> {
  const { llm, judge, signal, timeout } = comparison;
  let began = performance.now();
  let charged: Pick<Trial, "costUsd" | "tokens" | "escalated"> = { costUsd: 0, tokens: 0 };
  let judged: Promise<Verdict & Pick<Trial, "answer" | "cutOff">> | undefined;
  const examine = async ({ text, finishReason }: Pick<Answer, "text" | "finishReason">) => {
    const before = performance.now();
    const late = AbortSignal.timeout(toTimerMs(timeout ?? "2m"));
    const verdict = await judge(text, row, AbortSignal.any([signal, late]));
    began += performance.now() - before;
    return {
      ...verdict,
      answer: text,
      ...(finishReason === "length" && { cutOff: true as const }),
    };
  };
  // A `cheapFirst` group with its own `check` escalates as in production. Only one without a check uses the comparison's check.
  const { cheapFirst } = comparison.groups[model]!;
  const proves = cheapFirst !== undefined && cheapFirst.check === undefined;
  const result = await llm
    .generate(
      model,
      { ...comparison.settings, messages, exact: true },
      {
        signal,
        cache: false,
        ...(timeout && { timeout }),
        budget: comparison.capsOf(model),
        ...(proves && {
          check: async (said) => ((await (judged = examine(said))).score ?? 1) === 1,
        }),
        onCharge: ({ costUsd, unpriced, usage, cheapFirst: policy }) => {
          const tokens = usage.inputTokens + usage.outputTokens;
          charged = {
            costUsd: unpriced ? null : costUsd,
            tokens,
            ...(policy && { escalated: policy.escalated }),
          };
        },
      },
    )
    .then(
      (answer) => judged ?? examine(answer),
      (error: unknown) => {
        const { code, message } = toMeshError(error);
        return (code === "INVALID_OUTPUT" && judged) || { error: code, problem: message };
      },
    );
  return {
    model,
    place,
    prompt: row.prompt,
    ...result,
    ...charged,
    ms: Math.round(performance.now() - began),
  };
}
