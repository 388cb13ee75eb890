import {
  attachmentsOf,
  describeAttachment,
  type Attachment,
  type Prompter,
  type PromptMessage,
  type ReplyEntry,
  type Summary,
} from "@plexus/core";
import type { Ask } from "@plexus/llm";
import {
  REDUCTION,
  REFUSED_EFFECT,
  recall,
  reductionEffect,
  type PromptReduction,
} from "../log/prompt-reductions.ts";
import { recordOf } from "../log/transcript.ts";
import { fit, floorOf, summaryLimit, type Prompt } from "../prompt/fit.ts";
import {
  counted,
  fileGap,
  fileKey,
  requestIndex,
  textOnly,
  type History,
} from "../prompt/history.ts";
import { blamed, firstAttempt, nextGuess, omittable, smaller } from "../prompt/fallbacks.ts";
import type { Attempt, KnownRefusals } from "../prompt/fallbacks.ts";
import { omit } from "../prompt/omit.ts";
import { refusalIn, type Refusal } from "../prompt/refusal.ts";
import { fitWithSkills, skillTokens } from "../prompt/skills.ts";
import { labelled } from "./reply-parts.ts";
import type { ModelStep } from "./reply.ts";
import type { TurnSetting } from "./context/setting.ts";
import { summaryOptions } from "./summary.ts";
import { noteOf } from "../log/notes.ts";

/** No model's context holds more tokens than this, so a larger prompt is shortened without waiting for the provider to refuse it. */
const MAX_TOKENS = 2_000_000;
/** Summarize at the start of a turn from this share of the limit on. A mid-turn summary would drop the model's latest reasoning. */
const EARLY_SUMMARY = 0.75;

/** The functions that make and record one step's model call. `PromptSearch` composes the prompt between the two. */
export interface StepCall {
  /** Returns the step's recorded reply, or calls `produce` and records that reply. */
  record(produce: (key: string) => Promise<ReplyEntry>): Promise<ReplyEntry>;
  ask(request: Ask, key: string): Promise<ModelStep>;
}

/** The data from which one attempt's prompt was made. */
interface Composition {
  readonly history: History;
  readonly summary: Summary | undefined;
  /** Composes the prompt of an attempt, with the summary as it is now. */
  readonly promptOf: (attempt: Attempt) => Prompt;
}

/**
 * Fits the prompt of each step to the model, and asks again with less when the provider refuses it. Each refusal is recorded with the
 * next attempt, so another host continues the search and does not begin it again.
 */
export class PromptSearch {
  readonly #setting: TurnSetting;
  readonly #prompter: Prompter;
  readonly #base: Omit<History, "messages">;
  #known: KnownRefusals;
  #doubtful: readonly string[] = [];

  constructor(setting: TurnSetting, prompter: Prompter) {
    const { state, turn } = setting;
    const { messages, summary, lessons } = state;
    // A regenerated answer belongs to the last message of the history, and gets another try with everything.
    const regenerates = turn.inputs.length === 1 && turn.inputs[0]!.type === "regenerate";
    const request = regenerates ? messages.findLastIndex(({ role }) => role === "user") : -1;
    const own = request < 0 ? messages.length : request;
    this.#setting = setting;
    this.#prompter = prompter;
    this.#base = {
      own,
      offset: summary?.covered ?? 0,
      files: summary?.files ?? [],
      skills: summary?.skills,
    };
    this.#known = lessons
      ? recall(lessons, modelOf(setting), regenerates ? Infinity : turn.startedAt)
      : { omitted: [], suspects: [] };
  }

  /** Gets the reply of one step. Rejects with the last error of the model if it accepts no prompt. */
  async reply(step: number, messages: readonly PromptMessage[], call: StepCall) {
    const { turn, effects } = this.#setting;
    const history = { ...this.#base, messages };
    let attempt = firstAttempt(history, this.#known);
    for (let number = 1; ; number++) {
      const composition = await this.#compose(step, history, attempt);
      const name = `refusal.${step}.${number}`;
      let recorded = recordOf(turn, name);
      if (recorded === undefined) {
        const tried = await this.#try(composition, attempt, call, number);
        if ("reply" in tried) {
          const omitted = [...attempt.omitted, ...tried.unshown.map(fileKey)];
          const hasLearned = number > 1 || tried.unshown.length + this.#known.suspects.length > 0;
          if (hasLearned) await this.#learn(step, composition, { ...attempt, omitted });
          return tried.reply;
        }
        const value = await this.#next(step, composition, attempt, tried);
        recorded = await effects.record(name, () => noteOf(value));
      }
      this.#prompter.discardRequest();
      attempt = (recorded as { readonly value: unknown }).value as Attempt;
    }
  }

  /** Updates the summary and prepares one try at a prompt. The summarizing model gets no content that a provider may refuse. */
  async #compose(step: number, history: History, { room, omitted }: Attempt): Promise<Composition> {
    const { models, route, assistant, skills } = this.#setting;
    const safe = omit(history, [...omitted, ...this.#known.suspects]);
    // The model's published context size only makes the summary start earlier. Content is dropped only after the provider refuses it.
    const context = Math.min(room || Infinity, models.contextOf?.(route) ?? Infinity);
    const limit = summaryLimit(safe, context - (skills ? skillTokens(safe, skills.texts) : 0));
    const most = Math.min(limit, summaryOptions(assistant).maxTokens);
    const steady = models.bindsThinking?.(route) === true;
    const isEarly = steady && step === 1 && history.messages.some(({ role }) => role === "tool");
    const due = isEarly ? Math.floor(most * EARLY_SUMMARY) : limit;
    const { summary, gaveUp } = await this.#prompter.summarize(textOnly(safe.messages), due);
    const text = gaveUp ? 2 * most + floorOf(history) : Infinity;
    const promptOf = (one: Attempt) => {
      const accepted = omit(history, one.omitted);
      const sizes = { total: one.room ?? MAX_TOKENS, text, steady };
      return skills
        ? fitWithSkills(accepted, summary, sizes, skills.texts)
        : fit(accepted, summary, sizes);
    };
    return { history, summary, promptOf };
  }

  /** Asks the model once. An error of the checks or of the log rejects, and an error of the model is returned. */
  async #try(composition: Composition, attempt: Attempt, call: StepCall, number: number) {
    const prompter = this.#prompter;
    let failure: { readonly error: unknown; readonly sent: number } | undefined;
    let unshown: Attachment[] = [];
    const produce = async (key: string): Promise<ReplyEntry> => {
      const { messages, gaps, tokens } = composition.promptOf(attempt);
      const request = await prompter.request(composition.history.messages, messages);
      if (gaps.length > 0) prompter.discardRequest();
      // Each try has its own key, because a gateway may replay its earlier response to a known key.
      const {
        unshown: described,
        displaced = [],
        ...reply
      } = await call
        .ask(request, number === 1 ? key : `${key}.try${number}`)
        .catch((error: unknown) => {
          failure = { error, sent: tokens };
          throw error;
        });
      if (described) unshown = toolFiles(messages, described);
      const leftOut = counted([
        ...gaps,
        ...displaced.map((name) => ({ what: "file", name, why: "size" }) as const),
        ...unshown.map((file) => fileGap(file, "refused")),
      ]);
      return {
        ...labelled(this.#setting, prompter.meant(reply)),
        ...(leftOut.length > 0 && { leftOut }),
      };
    };
    try {
      return { reply: await call.record(produce), unshown };
    } catch (error) {
      if (failure === undefined || this.#setting.effects.signal.aborted) throw error;
      return failure;
    }
  }

  /** Chooses how to reduce the prompt after a refusal. If no option is left, records the content to blame and throws the refusal. */
  async #next(
    step: number,
    composition: Composition,
    last: Attempt,
    { error, sent }: { readonly error: unknown; readonly sent: number },
  ): Promise<Attempt> {
    const { history, summary } = composition;
    const refusal = refusalIn(error, step === 1);
    if (refusal === undefined) throw error;
    const next =
      refusal.cause === "size"
        ? shorterThan(sent, composition, last, refusal)
        : nextGuess(history, this.#known, last, refusal, summary !== undefined);
    if (next) return next;
    if (refusal.blamesContent) {
      const { room, omitted, suspects } = this.#known;
      const guilty = blamed(history, refusal);
      const doubtful = [...this.#doubtful, ...suspects.filter((key) => !guilty.includes(key))];
      await this.#record(REFUSED_EFFECT, room, [...omitted, ...suspects, ...guilty], doubtful);
    }
    throw error;
  }

  /** Records the size limit and omissions with which the model accepted a prompt, so that later steps and turns start from them. */
  async #learn(step: number, { history, summary }: Composition, attempt: Attempt): Promise<void> {
    const present = new Set(omittable(history, summary !== undefined));
    for (const file of attachmentsOf(history.messages[requestIndex(history)])) {
      present.delete(fileKey(file));
    }
    const omitted = attempt.omitted.filter((key) => present.has(key));
    const before = new Set(this.#known.omitted);
    if (attempt.doubtful) {
      this.#doubtful = [...this.#doubtful, ...omitted.filter((key) => !before.has(key))];
    }
    const room = attempt.room === 0 ? floorOf(history) : attempt.room;
    this.#known = { room, omitted, suspects: [] };
    await this.#record(reductionEffect(step), room, omitted, this.#doubtful);
  }

  async #record(
    name: string,
    room: number | undefined,
    omitted: readonly string[],
    doubtful: readonly string[],
  ): Promise<void> {
    const { turn, effects } = this.#setting;
    const value: PromptReduction = {
      model: modelOf(this.#setting),
      at: turn.startedAt,
      ...(room !== undefined && { room }),
      omitted: [...new Set(omitted)],
      doubtful,
    };
    await effects.record(name, () => REDUCTION.of(value));
  }
}

/** Halves the token limit until the prompt is shorter than the refused one. Returns undefined if nothing is left to cut. */
function shorterThan(
  sent: number,
  { history, promptOf }: Composition,
  last: Attempt,
  refusal: Refusal,
): Attempt | undefined {
  for (let attempt = last; attempt.room !== 0;) {
    attempt = smaller(history, attempt, sent, refusal);
    if (promptOf(attempt).tokens < sent) return attempt;
  }
  return undefined;
}

function toolFiles(messages: readonly PromptMessage[], described: readonly string[]): Attachment[] {
  const files = messages.filter(({ role }) => role === "tool").flatMap(attachmentsOf);
  return files.filter((file) => described.includes(describeAttachment(file)));
}

function modelOf({ models, route }: TurnSetting): string {
  const { models: deployments } = models.quote(route, { inputTokens: 0, outputTokens: 0 });
  return deployments.map(({ model }) => model).join();
}
