import {
  KeyedLoop,
  MeshError,
  currentWork,
  isMeshError,
  loopNames,
  runToolLoop,
  keyOption,
  type Duration,
  type EffectKey,
  type LiveContext,
  type LoopMemory,
  type LoopRecords,
  type Postponable,
  type PromptOptions,
} from "@plexus/core";
import type { Answer, Ask, CallOptions, Charge } from "../answers/answer.ts";
import { conversationOf } from "../base/attachments.ts";
import type { FailureKind } from "../base/failure.ts";
import type { Fleet } from "../base/fleet.ts";
import { checkNumber } from "../base/check-number.ts";
import type { FinishReason, Message, ToolResult, Usage } from "../base/model.ts";
import { NO_USAGE, addUsage } from "../base/usage.ts";
import type { Tool } from "./tool.ts";
import { personAsker, type KeyedRecorder, type OnApproval, type Recorder } from "./approval.ts";

/** The request of a tool loop: a prompt or conversation, and the tools that the model may call. */
export interface LoopAsk extends Omit<Ask, "tools" | "schema"> {
  readonly tools: readonly Tool[];
}

/**
 * Records a loop's results, so that a restarted loop resumes. Pass the context of a durable task, or the context of a workflow node, which
 * can also ask people for approval.
 */
export type Effects = Recorder;

/** Options of a tool loop. The inherited call options apply to each model call. */
export interface LoopOptions extends CallOptions, PromptOptions {
  /** Maximum number of model calls, including the last. Default 10. */
  readonly maxSteps?: number;
  /** After this many US dollars, the loop makes no further model call. It needs a model's price. */
  readonly maxCostUsd?: number;
  /**
   * If true, an answer that is empty or truncated inside a tool call ends the loop with no text and the `finishReason` `other` or `length`,
   * so that you can continue from its `messages`. Default: the loop fails with `MODEL_FAILED`. An empty answer after a tool result always
   * ends the loop normally.
   */
  readonly partial?: boolean;
  /** Records the loop's results. Default: nothing is recorded, and a restarted loop starts from the beginning. */
  readonly effects?: Effects;
  /**
   * Identifies the loop among those of one task or node, as a key identifies an effect: `["triage", ticket.id]`. It needs a handler's or
   * node's context as `effects`. Default: `[name]`. A second loop with the same key fails, unless it
   * tries again a loop that has thrown.
   */
  readonly key?: EffectKey;
  /** The only part of the default key. Default `llm`. */
  readonly name?: string;
  /** Adds messages between steps: a `workspaceEditor`, or your own `{ news }`. */
  readonly live?: LiveContext;
  /** The facts that the model sees and may change. Pass `about(id)` of a memory. */
  readonly memory?: LoopMemory;
  readonly onStep?: (event: LoopEvent) => void;
  /**
   * Asks a person whether a tool with `approve` may run, without a time limit. The answer is recorded. Default: if `effects` is the context
   * of a workflow node, that context asks.
   */
  readonly onApproval?: OnApproval;
  /** Timeout of each tool call, overriding the tool's own timeout. Default: the tool's own, or 30 s. */
  readonly toolTimeout?: Duration;
}

/** An event of one step: the model's answer, or the results of its tool calls. */
export type LoopEvent =
  | { readonly type: "model"; readonly step: number; readonly answer: Answer }
  | { readonly type: "tools"; readonly step: number; readonly results: readonly ToolResult[] };

/** The result of a tool loop. */
export interface LoopAnswer {
  readonly text: string;
  /** Why the last answer ended. `length` means that the text was truncated at `maxTokens`. */
  readonly finishReason: FinishReason;
  /** URLs that a model with web search has cited. `[1]` in the text refers to the first. */
  readonly sources?: readonly string[];
  /** Old files that were not sent to the model in the last step: see {@link Answer.displaced}. */
  readonly displaced?: readonly string[];
  readonly steps: number;
  readonly usage: Usage;
  readonly costUsd: number;
  /** Set if a model has no price. `costUsd` leaves out such models. */
  readonly unpriced?: true;
  /** The whole conversation. Pass it to a later call to continue. */
  readonly messages: readonly Message[];
}

interface LoopModels {
  generate(route: string, ask: Ask, options: CallOptions): Promise<Answer>;
  rank(query: string, texts: readonly string[], options: CallOptions): Promise<number[]>;
  cachesPrompts(route: string): boolean;
  bindsThinking(route: string): boolean;
}

/** Effects that record nothing. Idempotency keys are random, or a gateway would replay the answers of another loop. */
const once: Effects = { effect: async (name, run) => run(`${crypto.randomUUID()}:${name}`) };

/** Gives each effect and question of a loop a key. */
function withKey(context: KeyedRecorder, loop: KeyedLoop): Effects {
  return {
    effect: (step, run) => loop.effect(step, run),
    ...(context.interrupt && {
      interrupt: (question, schema, { name }) =>
        loop.question(name, (options) => context.interrupt!(question, schema, options)),
    }),
  };
}

/** Returns undefined for a loop that records nothing. */
function keyedLoop(options: LoopOptions, prompt: unknown): KeyedLoop | undefined {
  const context: KeyedRecorder | undefined = options.effects;
  const key = keyOption(options.key);
  if (key && (context === undefined || options.name !== undefined)) {
    const text =
      "A loop with a key needs a handler's or node's context as effects, and takes no name.";
    throw new MeshError("INVALID_INPUT", text);
  }
  return context && new KeyedLoop(context, { key, name: options.name ?? "llm", prompt });
}

/** Only a node and stored work run again later. The context of a direct call records nothing. */
function postponableOn(effects: Effects | undefined): Postponable {
  if (effects === undefined) return "unrecorded";
  const isStored = currentWork().request?.durable;
  return isStored || effects.interrupt ? "yes" : "never";
}

/** The effect names under which the loop called `name` records its steps. */
function recordsOf(name: string): LoopRecords<ToolResult> {
  return {
    ...loopNames(name),
    write: ({ result }) => result,
    read: (result, call) =>
      result.id === call.id && result.name === call.name ? result : undefined,
  };
}

/** Implements `llm.run`: runs the tool loop, sums its cost, and stops it at `maxCostUsd`. */
export async function runTools(
  models: LoopModels,
  route: string,
  ask: LoopAsk,
  options: LoopOptions,
  audit: Fleet["audit"],
): Promise<LoopAnswer> {
  const { maxSteps = 10, maxCostUsd = Infinity, effects: given, onStep } = options;
  const { tools, system, prompt: _prompt, attachments: _files, messages: _given, ...rest } = ask;
  checkNumber("INVALID_INPUT", "maxSteps", maxSteps, "1 or more");
  checkNumber("INVALID_INPUT", "maxCostUsd", maxCostUsd, "0 or more");
  const { signal, toolTimeout, live } = options;
  const messages = conversationOf(ask);
  const keyed = keyedLoop(options, [system, messages]);
  const name = keyed?.name ?? "llm";
  const effects = keyed ? withKey(given!, keyed) : once;
  const askPerson = personAsker(tools, effects, options.onApproval, signal, audit);
  let usage = NO_USAGE;
  let costUsd = 0;
  let unpriced: true | undefined;
  let step = 1;
  const demandMoney = (): void => {
    if (costUsd >= maxCostUsd) {
      throw new MeshError(
        "BUDGET_EXCEEDED",
        `${route}: $${costUsd.toFixed(6)} were spent in ${step - 1} steps, of $${maxCostUsd} allowed, without an answer.`,
      );
    }
  };
  const charge = (answer: Answer): void => {
    usage = addUsage(usage, answer.usage);
    costUsd += answer.costUsd;
    unpriced ??= answer.unpriced;
  };
  const { memory } = options;
  // Turn off the answer cache with a memory: an answer may repeat a fact, and erasing a person's data does not clear the cache.
  const asking = {
    ...(memory && { cache: false }),
    ...options,
    confirm: options.confirm ?? effects !== once,
  };
  const { check: _, cache: __, ...aside } = { agent: route, ...asking };
  const needsPrice = maxCostUsd < Infinity;
  const end = await runToolLoop<Answer, ToolResult>({
    options,
    prompt: {
      system,
      messages,
      tools,
      pinned: (live as { tools?: readonly Tool[] } | undefined)?.tools ?? [],
      memory,
      cached: ask.promptCache !== false && models.cachesPrompts(route),
      bindsThinking: models.bindsThinking(route),
      use: { ...aside, source: options.run === undefined ? route : `${route}, run ${options.run}` },
      rank: (query, texts) => models.rank(query, texts, aside),
      async summarise(place, asked) {
        const written = await effects.effect(`${name}.${place}`, (idempotencyKey) =>
          models.generate(
            options.summary?.route ?? route,
            { ...(asked.tools && rest), ...asked },
            { ...aside, idempotencyKey, needsPrice },
          ),
        );
        charge(written);
        demandMoney();
        return written.text;
      },
    },
    live,
    limits: {
      signal,
      toolTimeout,
      endsSilent: true,
      awaitsStopped: false,
      postponable: postponableOn(given),
    },
    maxSteps,
    outOfSteps: () =>
      new MeshError("BUDGET_EXCEEDED", `${route} has not answered within ${maxSteps} steps.`),
    effects,
    durable: effects !== once,
    records: recordsOf(name),
    askPerson,
    askModel: (request, idempotencyKey) =>
      answerOf(models, route, { ...rest, ...request }, { ...asking, idempotencyKey, needsPrice }),
    beforeStep(next) {
      step = next;
      demandMoney();
    },
    onAnswer(_step, answer) {
      charge(answer);
      onStep?.({ type: "model", step, answer });
    },
    onResults: (_step, results) => onStep?.({ type: "tools", step, results }),
  }).catch((error: unknown) => {
    keyed?.threw();
    throw error;
  });
  const { text, finishReason, sources, displaced } = end.answer;
  // Providers refuse a conversation with an empty message.
  const said: Message[] = text.trim() === "" ? [] : [{ role: "assistant", text, ...end.kept }];
  return {
    text,
    finishReason,
    steps: end.steps,
    usage,
    costUsd,
    ...(unpriced && { unpriced }),
    messages: [...messages, ...end.working, ...said],
    ...(sources && { sources }),
    ...(displaced && { displaced }),
  };
}

const PARTIAL: Partial<Record<FailureKind, FinishReason>> = {
  exhausted: "length",
  unusable: "other",
};

/** The model's answer for one step. */
async function answerOf(
  models: LoopModels,
  route: string,
  ask: Ask,
  options: LoopOptions,
): Promise<Answer> {
  if (!options.partial) return models.generate(route, ask, options);
  let paid: Charge = { usage: NO_USAGE, costUsd: 0, attempts: 0 };
  const onCharge = (charge: Charge): void => {
    paid = charge;
    options.onCharge?.(charge);
  };
  return models.generate(route, ask, { ...options, onCharge }).catch((error: unknown) => {
    if (!isMeshError(error, "MODEL_FAILED") || error.details === undefined) throw error;
    const { kind, model } = error.details as { kind: FailureKind; model: string };
    const finishReason = PARTIAL[kind];
    if (finishReason === undefined) throw error;
    return { ...paid, model, finishReason, text: "", toolCalls: [] };
  });
}
