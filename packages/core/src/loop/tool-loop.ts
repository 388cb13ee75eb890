import type { Duration } from "../base/duration.ts";
import type { MeshError } from "../base/errors.ts";
import type { NativeReply } from "../base/native-reply.ts";
import { CallIds, withId } from "./call-ids.ts";
import type { PromptMessage, Summary } from "./message.ts";
import { Prompter, type PromptOptions, type PromptSources } from "./prompter.ts";
import {
  checkTools,
  resultOfOutcome,
  type AnsweredCall,
  type CallOutcome,
  type LoopCall,
  type LoopResult,
  type LoopTool,
} from "./tool-call.ts";

/** The fields of a model's answer that the loop reads. */
export interface ModelTurn {
  readonly text: string;
  readonly toolCalls: readonly LoopCall[];
  /** @internal */
  readonly native?: NativeReply | undefined;
}

/** The prompt, the tools and the limits of a loop. */
export interface LoopPlan<Answer> {
  readonly options: PromptOptions;
  readonly prompt: PromptSources & { readonly tools: readonly LoopTool[] };
  readonly limits: { readonly toolTimeout: Duration | undefined };
  /** The most model calls that the loop may make, including the final one. */
  readonly maxSteps: number;
  /** Makes the error with which the loop fails after `maxSteps`. */
  outOfSteps(): MeshError;
  /** Whether a call ends the loop and is not executed, as a hand-off in a workflow does. */
  leaves?(call: LoopCall): boolean;
  /** An exception in this callback ends the loop. */
  onAnswer?(step: number, answer: Answer): void;
}

/** A call with its tool. The tool is undefined if the model has named one that does not exist. */
export interface PlannedCall {
  readonly call: LoopCall;
  readonly tool: LoopTool | undefined;
}

/** The messages of one step, and the prompter that turns the messages into a model request. */
export interface StepPrompt {
  readonly all: readonly PromptMessage[];
  /** The messages that `prepare` has returned. */
  readonly shown: readonly PromptMessage[];
  readonly prompter: Prompter;
}

/** The phases of a step, in their order. The implementation decides how each phase is recorded. Steps count from 1. */
export interface LoopSteps<Answer extends ModelTurn> {
  /** Returns the texts that have arrived since the last step. The model reads each as a user's message. */
  news(step: number): Promise<readonly string[]>;
  /** Shortens the conversation. Without this phase, `ask` gets all messages. */
  prepare?(all: readonly PromptMessage[], prompter: Prompter): Promise<readonly PromptMessage[]>;
  ask(step: number, prompt: StepPrompt): Promise<Answer>;
  /** Returns one outcome for each call, in the same order. */
  call(step: number, calls: readonly PlannedCall[]): Promise<readonly CallOutcome[]>;
  /** Decides whether the model is asked again. */
  after(step: number, results: readonly LoopResult[]): "continue" | "end";
}

/** The result of a tool loop, which ends when the model calls no tool, makes a call such as a hand-off, or `after` returns "end". */
export interface LoopEnd<Answer> {
  readonly answer: Answer;
  readonly steps: number;
  /** The live-context messages, tool calls and results that the loop added to the conversation before its final answer. */
  readonly working: readonly PromptMessage[];
  /** The tool calls of the final answer that end the loop, such as hand-offs. `others` holds its remaining calls, with their results. */
  readonly leaving: readonly LoopCall[];
  readonly others: readonly AnsweredCall[];
  /** The new summary, if any. Spread it into the message of `answer`, so that the next loop continues from it. */
  readonly kept: { readonly summary?: Summary };
}

/**
 * Asks a model, executes the tools that it calls, tells it the results, and so on until it answers. Rejects with `INVALID_CONTRACT` for
 * tools that it cannot offer.
 */
export async function runSteps<Answer extends ModelTurn>(
  plan: LoopPlan<Answer>,
  steps: LoopSteps<Answer>,
): Promise<LoopEnd<Answer>> {
  const { prompt } = plan;
  checkTools(prompt.tools, plan.limits.toolTimeout);
  const prompter = new Prompter(plan.options, { ...prompt, tools: [...new Set(prompt.tools)] });
  const tools = new Map([...prompt.tools, ...prompter.tools].map((one) => [one.name, one]));
  const ids = new CallIds(prompt.messages);
  const working: PromptMessage[] = [];
  for (let step = 1; step <= plan.maxSteps + prompter.freeSteps; step++) {
    for (const text of await steps.news(step)) working.push({ role: "user", text });
    const all = prompt.messages.concat(working);
    const shown = (await steps.prepare?.(all, prompter)) ?? all;
    const answer = await steps.ask(step, { all, shown, prompter });
    plan.onAnswer?.(step, answer);
    const { text, toolCalls, native } = answer;
    if (native?.paused && toolCalls.length === 0) {
      working.push({ role: "assistant", text, native });
      continue;
    }
    const end = { answer, steps: step, working, kept: prompter.kept };
    if (toolCalls.length === 0) return { ...end, leaving: [], others: [] };
    prompter.called(toolCalls);
    const leaving = toolCalls.filter((call) => plan.leaves?.(call));
    const calls = toolCalls.filter((call) => !leaving.includes(call));
    const planned = calls.map((call) => ({ call, tool: tools.get(call.name) }));
    const outcomes = await steps.call(step, planned);
    const results = calls.map((call, i) => resultOfOutcome(call, outcomes[i]!));
    const others = calls.map((call, i) => ids.own({ call, result: results[i]! }));
    if (leaving.length > 0 || steps.after(step, results) === "end") {
      return { ...end, others, leaving: leaving.map((one) => withId(one, ids.claim(one.id))) };
    }
    working.push(
      {
        role: "assistant",
        text,
        toolCalls: others.map(({ call }) => call),
        ...(native && { native }),
      },
      { role: "tool", results: others.map(({ result }) => result) },
    );
  }
  throw plan.outOfSteps();
}
