import type { MeshError } from "@plexus/core";
import type { z } from "zod";
import type { Answer, AnswerCheck, Ask, CallOptions } from "./answers/answer.ts";
import type { Embeddings } from "./answers/embeddings.ts";
import type { CacheOptions } from "./answers/cache.ts";
import type { Fleet } from "./base/fleet.ts";
import type { Log } from "./base/log.ts";
import type { Usage } from "./base/model.ts";
import type { OwnLimits } from "./routing/open-groups.ts";
import type { CallLogOptions, CallsOfThread } from "./calls/call-log.ts";
import type { Prices } from "./providers/prices/own-prices.ts";
import type { AnswerStream } from "./routing/answer-stream.ts";
import type { GroupOptions } from "./routing/group.ts";
import type { ModelSpec } from "./routing/model-names.ts";
import type { Quote } from "./routing/quote.ts";
import type { BudgetAlert } from "./spending/budgets.ts";
import type { BudgetOptions } from "./spending/budget-limits.ts";
import type { LoopAnswer, LoopAsk, LoopOptions } from "./tools/loop.ts";

/** Options of `openModels`. */
export interface ModelsOptions {
  /** The mesh through which processes share budgets, rate limits and breakers. Default: nothing is shared. */
  readonly fleet?: Fleet;
  /** The single model of the group `default`: `"provider/model"`, a model object of the AI SDK, or a deployment. */
  readonly model?: ModelSpec;
  /** Models by group name. Without `groups` and `model`, the model in PLEXUS_LLM_MODEL is used. */
  readonly groups?: Readonly<Record<string, GroupOptions | ModelSpec>>;
  /**
   * Maps each route (the first argument of a call) to a group or `provider/model`. Default: the group or model with the route's name, else
   * `default`.
   */
  readonly routes?: Readonly<Record<string, string>>;
  readonly budgets?: BudgetOptions;
  /** Prices by model, or the path of a JSON file of prices. They override PLEXUS_LLM_PRICES and the built-in price list. */
  readonly prices?: Prices | string;
  readonly cache?: CacheOptions;
  /** Logs each call, for the console and `plexus llm calls`. Default: PLEXUS_LLM_CALLS, else off. */
  readonly calls?: boolean | CallLogOptions;
  /**
   * Output limit in tokens for calls that set none. The tokens are reserved before the call. Default: the model's limit; under a budget, a
   * share of the remaining budget, and at least 4,096.
   */
  readonly maxTokens?: number;
  readonly onBudgetAlert?: (alert: BudgetAlert) => void;
  /** Called for each failed attempt, even if the call then waits, retries or falls back. Must not throw. */
  readonly onFailedAttempt?: (error: MeshError) => void;
  /** Default: the fleet's logger. */
  readonly log?: Log;
}

// oxfmt-ignore
export const MODELS_OPTIONS = Object.keys({
  fleet: 0, model: 0, groups: 0, routes: 0, budgets: 0, prices: 0, cache: 0, calls: 0, maxTokens: 0,
  onBudgetAlert: 0, onFailedAttempt: 0, log: 0,
} satisfies Record<keyof ModelsOptions, 0>);

/** A client for language models, with retries, fallbacks and budgets. Disposing the client records its spending. */
export interface Models extends AsyncDisposable {
  /** Asks a model for text or tool calls. `route` is an agent's name, a group's name, or `provider/model`. */
  generate(route: string, ask: Ask | string, options?: CallOptions): Promise<Answer>;
  /** Asks a model for a value that matches a zod schema. The model gets one chance to repair an invalid answer. */
  object<S extends z.ZodType>(
    route: string,
    ask: (Omit<Ask, "schema"> & { readonly prompt: string }) & { readonly schema: S },
    options?: ObjectOptions<z.output<S>>,
  ): Promise<Answer & { readonly object: z.output<S> }>;
  /** Streams a model's answer as the model writes it. */
  stream(route: string, ask: Ask | string, options?: CallOptions): AnswerStream;
  /** Lets a model call tools until it has an answer. */
  run(route: string, ask: LoopAsk, options?: LoopOptions): Promise<LoopAnswer>;
  /**
   * Returns a vector for each text, from a group of embedding models. The options apply to each batch of 32 texts. `dimensions` sets the
   * vector length, which not every model supports.
   */
  embed(
    route: string,
    texts: readonly string[],
    options?: CallOptions & { readonly dimensions?: number },
  ): Promise<Embeddings>;
  /** Whether a group or route named `embedding` exists. If so, facts and tools are also searched by meaning. */
  readonly embeds: boolean;
  /** Returns the indexes of the texts that match a query by words or meaning, best match first. */
  rank(query: string, texts: readonly string[], options?: CallOptions): Promise<number[]>;
  /** @internal Whether a route's providers cache prompts, in which case a loop should keep the prompt's prefix unchanged. */
  cachesPrompts?(route: string): boolean;
  /** @internal Whether a model of a route loses its earlier thinking when the beginning of a prompt changes. */
  bindsThinking?(route: string): boolean;
  /**
   * @internal The largest context window among a route's models, in tokens. Undefined if any model is missing from the price list or may be
   * self-hosted.
   */
  contextOf?(route: string): number | undefined;
  /** @internal The group that limits and prices relayed calls of a caller's own model. The first call for a model sets its limits. */
  groupFor?(provider: string, modelId: string, limits?: OwnLimits): string;
  /**
   * @internal Opens another model under the budgets, prices and other settings of this client.
   * @param fleet the model's fleet, unless this client has budgets to share
   */
  openBeside?(model: ModelSpec, fleet: Fleet): Promise<Models>;
  /** Estimates the cost of the given token counts, without contacting a provider. */
  quote(route: string, tokens: Pick<Usage, "inputTokens" | "outputTokens">): Quote;
  /** @internal Deletes prompts and answers from the call log. */
  eraseCalls?(calls: CallsOfThread): Promise<void>;
}

/** Options of `object()`. The `check` function also receives the parsed object. */
export interface ObjectOptions<T> extends Omit<CallOptions, "check"> {
  readonly check?: AnswerCheck<{ readonly object: T }>;
}
