import {
  CallIds,
  MeshError,
  checkTools,
  markSegments,
  messageTokens,
  runSteps,
  type LoopSteps,
  type PromptMessage,
  type ReplyEntry,
  type Summary,
} from "@plexus/core";
import { toolChoiceOf } from "../prompt/model-settings.ts";
import { openingOf, recordOf, replyEffect } from "../log/transcript.ts";
import { asserterFor } from "../options.ts";
import { readHandoffs, transferTool } from "../tool-list.ts";
import type { BindableTool } from "./tools/bound-tool.ts";
import { StepCalls } from "./tools/calls.ts";
import { checkedReply, holdsReplies, publishReply, releasedReply } from "./checks.ts";
import { nextSpeaker } from "./context/context.ts";
import type { DefinitionRecorder } from "./definition.ts";
import { memoryOfTurn } from "./memory.ts";
import { PromptSearch, type StepCall } from "./prompt-search.ts";
import { askForDraft, askForReply, callOptions } from "./reply.ts";
import { limitsOf } from "./tools/run-call.ts";
import { callOption, withCatalog, type TurnSetting } from "./context/setting.ts";
import { steering } from "./steering.ts";
import { summarizer, summaryOptions, notifyOfSummary } from "./summary.ts";
import { waitsForUser } from "./tools/user-calls.ts";
import { AS_JOB } from "../log/job-words.ts";
import { withGates } from "./tools/call-gates.ts";

const MAX_STEPS = 20;

/**
 * Runs the tool loop for a turn, with the entries of the conversation as its records.
 * @param phases `plexus replay` gives its own, which only read the records
 */
export async function runLoop(
  setting: TurnSetting,
  onSummary: (summary: Summary) => void,
  recorder: DefinitionRecorder | undefined,
  phases = stepsOf,
): Promise<void> {
  const { assistant, models, route, state, turn, conversation, skills } = setting;
  const tools = skills ? [...setting.tools, ...skills.tools] : setting.tools;
  if (skills) checkTools(tools, undefined);
  const { maxSteps = MAX_STEPS, maxTools } = assistant;
  const { toolChoice, forcedTool } = toolChoiceOf(assistant, turn);
  asserterFor(assistant.name)(
    forcedTool === undefined || tools.some(({ name }) => name === forcedTool),
    `toolChoice names ${forcedTool}, which is not among the tools of this turn.`,
  );
  markSegments(state.messages, messageTokens);
  const messages = state.messages.concat(openingOf(turn));
  const transfers = new Set(readHandoffs(assistant).map((one) => transferTool(one.assistant)));
  const aside = callOptions(setting);
  const summary = {
    ...summaryOptions(assistant),
    onSummary(made: Summary | undefined) {
      if (made) onSummary(made);
      notifyOfSummary(setting, made);
    },
  };
  const plan = {
    options: { summary, ...(maxTools !== undefined && { maxTools }) },
    prompt: {
      system: withCatalog(await instructionsOf(setting), setting),
      messages,
      earlier: state.summary,
      tools,
      pinned: tools.filter(
        (one: BindableTool) =>
          transfers.has(one.name) ||
          one.name === forcedTool ||
          one.offer?.provider ||
          skills?.tools.includes(one),
      ),
      memory: memoryOfTurn(setting),
      cached: assistant.promptCache !== false && models.cachesPrompts?.(route) === true,
      bindsThinking: models.bindsThinking?.(route) === true,
      use: { ...aside, source: `${assistant.name}, conversation ${conversation.id}` },
      rank: (query: string, texts: readonly string[]) => models.rank(query, texts, aside),
      summarise: summarizer(setting),
    },
    limits: limitsOf(setting),
    maxSteps: toolChoice === "required" ? Infinity : maxSteps, // see endsForcedTurn
    outOfSteps: () =>
      new MeshError("STEP_LIMIT", `${assistant.name} has not answered within ${maxSteps} steps.`),
  };
  const prompt = recorder?.noted(plan.prompt) ?? plan.prompt;
  // The recorded definition leaves this out, so that an assistant has the same digest in a job and in a chat.
  const isJob = state.caller?.jobDepth !== undefined;
  const system = isJob ? [prompt.system, AS_JOB].filter(Boolean).join("\n\n") : prompt.system;
  await runSteps(
    { ...plan, prompt: { ...prompt, system } },
    phases(recorder?.watchingSkills(setting) ?? setting, messages),
  );
}

/** The phases of a turn's steps. Each one records its entries under names that must not change, because stored turns have them. */
function stepsOf(setting: TurnSetting, history: readonly PromptMessage[]): LoopSteps<ReplyEntry> {
  const { turn, effects } = setting;
  const replies = turn.steps.filter((one) => one.type === "reply");
  const ids = new CallIds(
    history.concat(replies.map(({ text, toolCalls }) => ({ role: "assistant", text, toolCalls }))),
  );
  const [holds, released] = [holdsReplies(setting), releasedReply(setting)];
  const calls = new StepCalls(setting);
  let search: PromptSearch | undefined;

  const modelCall = (name: string): StepCall => ({
    // A stored reply stays: readers have seen it, even if a deploy has added checks since.
    record: (produce) =>
      holds && recordOf(turn, name) === undefined
        ? checkedReply(setting, name, produce, ids)
        : effects.record(name, async (key) => withGates(setting, await produce(key))),
    ask: (request, key) =>
      holds ? askForDraft(setting, request, key) : askForReply(setting, request, key, ids),
  });

  return {
    news: async (step) => (released && step === 1 ? [] : steering(setting, step)),
    ask(step, { all, prompter }) {
      const name = replyEffect(step);
      if (released && step === 1) return publishReply(setting, name, released, ids);
      return (search ??= new PromptSearch(setting, prompter)).reply(step, all, modelCall(name));
    },
    call: (step, planned) => calls.run(step, planned),
    // When a turn resumes, a recorded hand-off may belong to a later step, so the loop must not stop at an earlier step because of it.
    after: (step) =>
      (nextSpeaker(turn) || waitsForUser(turn, step) || endsForcedTurn(setting, step)) &&
      !recordOf(turn, replyEffect(step + 1))
        ? "end"
        : "continue",
  };
}

/** A model that must call tools never answers, so its turn ends where `streamText` would: at the last step, or at an approval. */
function endsForcedTurn({ assistant, turn }: TurnSetting, step: number): boolean {
  if (toolChoiceOf(assistant, turn).toolChoice !== "required") return false;
  return step >= (assistant.maxSteps ?? 1) || turn.steps.some(({ type }) => type === "question");
}

/** The instructions of a turn. */
export async function instructionsOf(setting: TurnSetting): Promise<string | undefined> {
  const { instructions } = setting.assistant;
  if (typeof instructions !== "function") return instructions;
  return callOption(setting, "instructions", instructions);
}
