import type { ModelLender, ReplayStep, StepRequest } from "@plexus/assistant";
import { MeshError, isMeshError, isObject, toJson } from "@plexus/core";
import {
  askJudge,
  type Answer,
  type Ask,
  type CallOptions,
  type JudgeQuestion,
  type Models,
} from "@plexus/llm";
import { UsageError } from "../terminal/exit-codes.ts";
import {
  aspectsOf,
  differenceOf,
  labelled,
  type Aspect,
  type Decision,
  type Difference,
} from "./comparing/difference.ts";
import { excerptOf } from "./excerpt.ts";
import type { ReplayModels } from "./models.ts";
import type { ReplayOptions } from "./options.ts";
import type { PaidAnswers } from "./paid-answers.ts";
import type { Spending } from "./spending.ts";

/** A model's reply (text and tool calls) in a replay, with its cost. The cost is null if the price is unknown. */
export interface Sample extends Decision {
  readonly costUsd: number | null;
}

/** How a replayed reply differs from the recorded one, with the judging model's reason if it has given one. */
export interface Comparison {
  readonly difference: Difference;
  readonly aspects: readonly Aspect[];
  readonly reason?: string;
}

/** The outcome of replaying one step. */
export interface Trial extends Comparison {
  readonly candidate: Sample;
  /**
   * With `--noise`: a control sample that measures random variation. `by` is `repeated` if the turn has no recorded definition, so that the
   * definition under test was asked again and compared with itself.
   */
  readonly baseline?: Sample & Comparison & { readonly by: "recorded" | "repeated" };
}

export const SAME_SUBSTANCE =
  "The answer gives the user the same facts, decisions and commitments as the reference, and asks for the same things. Wording, tone and length do not count.";

/** Asks the models of a replay, within its cap. */
export class Trials {
  readonly #options: ReplayOptions;
  readonly #models: ReplayModels;
  readonly #paid: PaidAnswers;
  readonly #spending: Spending;

  constructor(options: ReplayOptions, models: ReplayModels, paid: PaidAnswers, spending: Spending) {
    this.#spending = spending;
    this.#options = options;
    this.#models = models;
    this.#paid = paid;
  }

  /**
   * Rejects with the error of a model, and with `BUDGET_EXCEEDED` at the cap.
   * @param round numbers the repetitions of a step, so that each stores its own answers
   */
  async run(step: ReplayStep, round?: number): Promise<Trial> {
    const { recorded, old } = step;
    const [first, second] = [`candidate${round ?? ""}`, `baseline${round ?? ""}`];
    const candidate = await this.#sample(step, first, step.candidate, step.candidate.model);
    const trial = { candidate, ...(await this.#compare(step, first, recorded, candidate)) };
    if (!this.#options.noise) return trial;
    const model = baselineModel(step, this.#options, this.#models);
    const again = await this.#sample(step, second, old ?? step.candidate, model);
    const compared = await this.#compare(step, second, old ? recorded : candidate, again);
    return { ...trial, baseline: { ...again, ...compared, by: old ? "recorded" : "repeated" } };
  }

  async #sample(step: ReplayStep, side: string, request: StepRequest, model: ModelLender) {
    const sample = await this.#once(step, [side, request.ask], model, (...call) =>
      sampleOf(request, ...call),
    );
    return { ...sample, calls: labelled(sample.calls, step) };
  }

  async #compare(
    step: ReplayStep,
    side: string,
    reference: Decision,
    given: Decision,
  ): Promise<Comparison> {
    const { judge, criterion, noise = false } = this.#options;
    const rules = { schema: step.candidate.output, countsProse: noise && judge === undefined };
    const found = aspectsOf(reference, given, rules);
    const wording = found.find(({ kind }) => kind === "wording");
    if (!wording || judge === undefined) return { difference: differenceOf(found), aspects: found };
    const question = judgeQuestion(step, reference.text, given.text, criterion);
    const model = this.#models.named(judge);
    const judged = await this.#once(
      step,
      [side, question],
      model,
      async (models, route, options) => {
        const { pass, reason } = await askJudge(models, route, question, options);
        return { difference: pass ? "same" : "answer", reason };
      },
    );
    const aspects = found.filter((one) => one !== wording);
    if (judged.difference === "answer") aspects.push({ kind: "answer", of: wording.of });
    return { difference: differenceOf(aspects), aspects, reason: judged.reason };
  }

  /** The model call gets no abort signal: an answer in flight is paid for anyway, so the answer is awaited and kept. */
  async #once<T extends object>(
    { conversation, turn, number }: ReplayStep,
    question: unknown,
    lend: ModelLender,
    ask: (models: Models, route: string, options: Omit<CallOptions, "check">) => Promise<T>,
  ): Promise<T> {
    await using opened = new AsyncDisposableStack();
    const { models, route } = await lend(opened);
    const quote = models.quote(route, { inputTokens: 1, outputTokens: 1 });
    const name = quote.models.map(({ model }) => model).join();
    const place = toJson([conversation, turn, number, name]);
    const { timeout = "5m" } = this.#options;
    const options = { ...this.#spending.optionsFor(quote), timeout, cache: false };
    return await this.#paid.get(place, toJson(question), () => ask(models, route, options));
  }
}

/** Asks for a step's reply as a turn does, which includes the repair of an answer that does not match the `output` schema. */
async function sampleOf(
  { ask, meant, repair, output }: StepRequest,
  models: Models,
  route: string,
  given: CallOptions,
): Promise<Sample> {
  const cost: { costUsd: number | null } = { costUsd: 0 };
  const onCharge: CallOptions["onCharge"] = (charge) => {
    cost.costUsd = charge.unpriced || cost.costUsd === null ? null : cost.costUsd + charge.costUsd;
    given.onCharge?.(charge);
  };
  const options = { ...given, onCharge };
  try {
    const first = await (output
      ? models.generate(route, ask, options)
      : streamed(models, route, ask, options));
    const again = repair(first);
    const { text, toolCalls, finishReason } = again
      ? await models.generate(route, again, options)
      : first;
    const calls = meant({ text, toolCalls }).toolCalls.map(({ name, input }) => ({ name, input }));
    return { text, calls, ...cost, ...(finishReason === "length" && { cutOff: true }) };
  } catch (error) {
    if (!isCutOff(error)) throw error;
    return { text: "", calls: [], ...cost, cutOff: true };
  }
}

/** True if a reply has reached its limit of tokens within a call, within an object, or before its first word. */
function isCutOff(error: unknown): boolean {
  return isMeshError(error) && isObject(error.details) && error.details["kind"] === "exhausted";
}

/** The model for a step's control sample, which measures how much replies vary without any change (`--noise`). */
export function baselineModel(
  { old, candidate }: ReplayStep,
  { oldModel }: ReplayOptions,
  models: ReplayModels,
): ModelLender {
  if (old === undefined) return candidate.model;
  if (oldModel !== undefined) return models.named(oldModel);
  if (String(old.models) === String(candidate.models)) return candidate.model;
  const [name = ""] = old.models;
  return (opened) =>
    models
      .named(name)(opened)
      .catch((error: unknown) => {
        if (!(error instanceof UsageError || error instanceof MeshError)) throw error;
        throw new UsageError(
          `The recorded model ${name} cannot be opened, so give --old-model <name>. ${error.message}`,
        );
      });
}

export function judgeQuestion(
  step: ReplayStep,
  reference: string,
  answer: string,
  criterion = SAME_SUBSTANCE,
): JudgeQuestion {
  const lines = excerptOf(step.candidate.ask).map(({ role, text }) => `${role}: ${text}`);
  return { criterion, answer, reference, context: lines.join("\n") };
}

/** Asks for a stream, as a turn does, because a model may answer otherwise without one. Asks once more if the stream breaks off. */
async function streamed(
  models: Models,
  route: string,
  ask: Ask,
  options: CallOptions,
): Promise<Answer> {
  for (let isFirst = true; ; isFirst = false) {
    const stream = models.stream(route, ask, options);
    let said = "";
    try {
      for await (const piece of stream) said += piece;
      return await stream.answer;
    } catch (error) {
      if (!isFirst || said === "" || !isMeshError(error) || !error.retryable) throw error;
    }
  }
}
