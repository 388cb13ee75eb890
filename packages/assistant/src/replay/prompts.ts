import {
  outcomeOfResult,
  type ConversationAddress,
  type LoopSteps,
  type ReplyEntry,
} from "@plexus/core";
import {
  JsonForm,
  type Answer,
  type Ask,
  type JsonSchema,
  type Memory,
  type Models,
} from "@plexus/llm";
import { z } from "zod";
import type { DefinitionBody, DefinitionNote, RecordedTool } from "../log/definition.ts";
import type { RunningTurn } from "../log/running-turn.ts";
import type { ConversationState } from "../log/state.ts";
import {
  DRAFT,
  callEffect,
  draftEffect,
  recordOf,
  replyEffect,
  resultOf,
} from "../log/transcript.ts";
import type { BindableTool } from "../turn/tools/bound-tool.ts";
import type { TurnContext } from "../turn/context/context.ts";
import { rankKey } from "../turn/definition.ts";
import { runLoop } from "../turn/loop.ts";
import { askWithSchema, repairOf } from "../turn/output.ts";
import { PromptSearch } from "../turn/prompt-search.ts";
import { askOf, withBytes } from "../turn/reply.ts";
import type { TurnSetting } from "../turn/context/setting.ts";
import { steering } from "../turn/steering.ts";
import { memoryNamed } from "./recording.ts";

/** An assistant definition as plain data: either recorded in the log, or the definition under test with its functions evaluated. */
export interface Described {
  readonly body: DefinitionBody;
  readonly tools: readonly RecordedTool[];
  /** The texts of its skills, by name. */
  readonly texts: ReadonlyMap<string, string> | undefined;
  /** Validates the `output`. A recorded definition has only the JSON Schema. */
  readonly form?: JsonForm | undefined;
}

/** A recorded turn, or one assistant's share of a turn with hand-offs, with the conversation state in which it ran. */
export interface RecordedPart extends Pick<TurnContext, "home" | "thread" | "withFiles"> {
  readonly speaker: string;
  readonly conversation: ConversationAddress;
  readonly state: ConversationState;
  readonly turn: RunningTurn;
}

/** The summary settings, facts and tool rankings behind a recorded turn's prompts. Every replayed definition reuses them. */
export interface Prefix extends Pick<DefinitionBody, "summary" | "model"> {
  readonly briefing: { readonly text: string; readonly isFull: boolean } | undefined;
  readonly ranks: DefinitionNote["ranks"];
  /** Ranks tools by word match, for the tool searches whose ranking the turn has not recorded. */
  readonly rank: Models["rank"];
}

/** The request for one step. */
export interface RebuiltPrompt {
  readonly ask: Ask;
  /** False if the rebuilt prompt lacks a summary, or omits different content than the original prompt did. */
  readonly isWhole: boolean;
  /** The request with which a turn would have this answer corrected to match the `output` schema. Undefined if it would not. */
  repair(this: void, answer: Answer): Ask | undefined;
  /** Translates a call of `use_tool` into the call that it stands for. */
  meant<Said extends Pick<ReplyEntry, "text" | "toolCalls">>(this: void, said: Said): Said;
}

const quiet = (): void => undefined;
const NO_ANSWER = { text: "", toolCalls: [] } as unknown as ReplyEntry;

/** The answer that the model has given in a step, before any check changed it. Undefined: it has given none. */
export function modelReply(turn: RunningTurn, step: number): ReplyEntry | undefined {
  const name = replyEffect(step);
  const draft = recordOf(turn, draftEffect(name));
  return DRAFT.in(draft) ?? (recordOf(turn, name) as ReplyEntry | undefined);
}

/**
 * Rebuilds the requests of a recorded turn for a definition, by step. It runs the loop that has run the turn, so a request is composed by
 * the same code. The loop's phases only read the records: no model is asked, no tool has code, and nothing is stored.
 */
export async function rebuildPrompts(
  part: RecordedPart,
  definition: Described,
  prefix: Prefix,
): Promise<Map<number, RebuiltPrompt>> {
  const prompts = new Map<number, RebuiltPrompt>();
  const { turn } = part;
  const { output } = definition.body;
  const form = definition.form ?? (output && recordedForm(output));
  let lacksSummary = false;
  const setting = settingOf(part, definition, prefix, () => (lacksSummary = true));
  let search: PromptSearch | undefined;
  const phases: LoopSteps<ReplyEntry> = {
    news: async (step) => (modelReply(turn, step) ? steering(setting, step) : []),
    async ask(step, { all, prompter }) {
      const said = modelReply(turn, step);
      if (said === undefined) return NO_ANSWER;
      let plain: Ask;
      return (search ??= new PromptSearch(setting, prompter)).reply(step, all, {
        async ask(request) {
          plain = askOf(setting, await withBytes(setting, request));
          const { leftOut: _, ...reply } = said;
          return reply;
        },
        async record(produce) {
          const { leftOut } = await produce("");
          const isWhole = !lacksSummary && JSON.stringify(leftOut) === JSON.stringify(said.leftOut);
          const ask = output ? askWithSchema(output, plain) : plain;
          const repair = (answer: Answer) => form && repairOf(form, plain, answer);
          prompts.set(step, { ask, isWhole, repair, meant: (one) => prompter.meant(one) });
          return (recordOf(turn, replyEffect(step)) as ReplyEntry | undefined) ?? NO_ANSWER;
        },
      });
    },
    call: async (step, planned) =>
      planned.map(({ call }, index) =>
        outcomeOfResult(resultOf(call, recordOf(turn, callEffect(replyEffect(step), index)))),
      ),
    after: () => "continue",
  };
  await runLoop(setting, quiet, undefined, () => phases);
  return prompts;
}

/** Without the zod schema, only an answer that is no JSON is repaired. */
function recordedForm(schema: JsonSchema): JsonForm {
  return Object.assign(new JsonForm(z.unknown(), "The output"), { schema });
}

function settingOf(
  part: RecordedPart,
  { body, tools, texts }: Described,
  prefix: Prefix,
  onMissingSummary: () => void,
): TurnSetting {
  const { instructions, settings, maxTools, handoffs = [] } = body;
  const { summary, model, ranks = {} } = prefix;
  const models = {
    cachesPrompts: () => body.model?.caches,
    bindsThinking: () => model?.bindsThinking,
    contextOf: () => model?.context,
    quote: () => ({ models: (model?.names ?? []).map((name) => ({ model: name })) }),
    rank: async (query: string, candidates: readonly string[]) =>
      ranks[rankKey(query, candidates)] ?? prefix.rank(query, candidates),
    generate() {
      onMissingSummary();
      throw new Error("A replay writes no summary.");
    },
  };
  const effects = {
    signal: new AbortController().signal,
    record: async (name: string, run: (key: string) => unknown) =>
      recordOf(part.turn, name) ?? run(name),
  };
  const assistant = {
    kind: "assistant",
    name: part.speaker,
    ...settings,
    instructions,
    summary,
    maxTools,
    maxSteps: Infinity,
    handoffs: handoffs.map((name) => ({ assistant: name })),
  };
  return {
    ...part,
    mesh: { log: { warn: quiet } },
    assistant,
    models,
    route: "",
    effects,
    values: {},
    tools: tools.map(inertTool),
    // Leave the skill catalog empty, because the recorded instructions already end with it.
    skills: body.skills && { catalog: "", texts, tools: body.skills.tools.map(inertTool) },
    memory: body.memory === undefined ? undefined : recordedMemory(body.memory, prefix),
  } as unknown as TurnSetting;
}

/** A recorded tool in the form of a tool. It cannot run. */
export function inertTool({
  name,
  description,
  schema,
  offer,
  approve,
}: RecordedTool): BindableTool {
  return {
    name,
    description,
    schema,
    ...(offer && { offer }),
    approve: typeof approve === "string" ? () => true : approve,
    check: (value) => ({ value }),
    run() {
      throw new Error("A replay runs no tool.");
    },
  };
}

/** A stand-in memory for a replay: it offers the memory's tools and supplies the recorded facts, but has no store. */
function recordedMemory(name: string, { briefing }: Prefix): Memory {
  const storeless = memoryNamed({ state: () => undefined }, name);
  const briefings = {
    briefing: async () => briefing?.text ?? "",
    fullBriefing: async () => (briefing?.isFull ? briefing.text : undefined),
  };
  return { about: (id, options) => Object.assign(storeless.about(id, options), briefings) };
}
