import { truncateMiddle } from "../base/truncate.ts";
import { assertKnownKeys } from "../base/known-keys.ts";
import { MeshError, quote } from "../base/errors.ts";
import { acceptable } from "./call-ids.ts";
import { bare, type PromptMessage, type Summary } from "./message.ts";
import { Summarizer, type CachedStep, type Summarise, type SummaryOptions } from "./summarizer.ts";
import { changingParts } from "./segments.ts";
import type { SummaryContent } from "./summary-request.ts";
import type { LoopCall } from "./tool-call.ts";
import { ToolSearch, type PromptTool, type Rank } from "./tool-search.ts";

/** Identifies the user of a memory, who is charged for its embeddings. */
export interface MemoryUse {
  readonly agent?: string;
  readonly tenant?: string;
  readonly run?: string;
  readonly signal?: AbortSignal;
}

/** The remembered facts about one person, as a model loop uses them. A memory's `about()` returns this. */
export interface LoopMemory {
  tools(options: MemoryUse & { readonly source: string }): readonly PromptTool[];
  /** Returns the facts that the model should know before it works on the request. */
  briefing(request: string, options: MemoryUse): Promise<string>;
  /** @internal Returns a briefing with all facts, which is stable until a fact changes. Undefined if there are too many facts. */
  fullBriefing?(options: MemoryUse): Promise<string | undefined>;
}

/** Options that limit the messages and tools in a model loop's prompts. */
export interface PromptOptions {
  /** Summarizes the older messages of long conversations. By default, the model reads all messages. */
  readonly summary?: SummaryOptions;
  /** With more tools than this, the model is offered only the relevant ones and `find_tools`. Default 20. `Infinity` offers all. */
  readonly maxTools?: number;
}

/** The inputs from which a loop builds its prompts. */
export interface PromptSources {
  readonly system: string | undefined;
  /** The conversation at the loop's beginning. */
  readonly messages: readonly PromptMessage[];
  /** @internal A summary of older messages that have been removed from the conversation. */
  readonly earlier?: SummaryContent | undefined;
  /** The task that another agent has given to this loop. */
  readonly task?: string | undefined;
  readonly tools: readonly PromptTool[];
  /** The tools that are always offered, a subset of `tools`. */
  readonly pinned: readonly PromptTool[];
  readonly memory: LoopMemory | undefined;
  /** True if the provider caches prompts. The tools and the system prompt must then stay the same across steps and turns. */
  readonly cached?: boolean;
  /** True if the model discards its reasoning from earlier turns when any message before that reasoning changes. */
  readonly bindsThinking?: boolean;
  readonly use: MemoryUse & { readonly source: string };
  /** Ranks tools by relevance. If undefined, all tools are offered. */
  readonly rank: Rank | undefined;
  readonly summarise: Summarise;
}

/** The fields of a model request other than its messages. */
export interface Setting {
  readonly system?: string;
  readonly tools: { name: string; description: string; input: Record<string, unknown> }[];
}

/** The request to the model in one step. */
export type StepRequest = Setting & { readonly messages: PromptMessage[] };

const FREE_LOOKUPS = 5;

const withoutSummaries = changingParts((part: readonly PromptMessage[]) => part.map(bare));

/** Builds the prompts of one loop: adds remembered facts, replaces old messages by a summary, and selects the relevant tools. */
export class Prompter {
  /** The extra tools, for memory and tool search, that the loop must execute beside its own. */
  readonly tools: readonly PromptTool[];
  /** Steps in which the model has only looked for tools: they do not count towards the loop's limit. */
  freeSteps = 0;
  readonly #loop: PromptSources;
  readonly #always: readonly PromptTool[];
  readonly #toolSearch: ToolSearch | undefined;
  readonly #summarizer: Summarizer | undefined;
  /** Whether a summary may be requested by appending to the last prompt. Never with a memory: the summary would keep forgotten facts. */
  readonly #continues: boolean;
  #lastStep: CachedStep | undefined;
  #briefing: string | undefined;
  #fullBriefing: string | undefined;

  /** Throws `INVALID_CONTRACT` for invalid options. */
  constructor(options: PromptOptions, loop: PromptSources) {
    checkPromptOptions(options);
    const { summary, maxTools = 20 } = options;
    const { tools, pinned, memory, rank } = loop;
    if (memory !== undefined && typeof memory?.briefing !== "function") {
      throw invalid("memory must be the facts about one id: pass openMemory(…).about(id).");
    }
    const remembering = memory?.tools(loop.use) ?? [];
    const twice = remembering.find(({ name }) => tools.some((tool) => tool.name === name));
    if (twice) throw invalid(`memory brings a tool ${twice.name}: rename yours, or leave it out.`);
    const loose = tools.filter((tool) => !pinned.includes(tool));
    this.#loop = loop;
    this.#continues = loop.cached === true && !memory && summary?.route === undefined;
    this.#toolSearch =
      rank && loose.length > maxTools
        ? new ToolSearch(loose, maxTools, rank, loop.cached === true)
        : undefined;
    this.#always = [
      ...tools.filter((one) => !this.#toolSearch || pinned.includes(one)),
      ...remembering,
    ];
    this.#summarizer =
      summary && new Summarizer(summary, loop.messages, loop.summarise, loop.earlier);
    this.tools = [...remembering, ...(this.#toolSearch?.own ?? [])];
  }

  /** The new summary, if any. Spread it into the loop's answer, so that the next loop continues from it. */
  get kept(): { readonly summary?: Summary } {
    const summary = this.#summarizer?.made;
    return summary ? { summary } : {};
  }

  /** Returns the messages for a step, summarized if necessary. Records its own effects. */
  async messages(all: readonly PromptMessage[]): Promise<PromptMessage[]> {
    await this.#summarizer?.advance(all, this.#lastStep);
    return withoutSummaries(this.#summarizer?.shown(all) ?? all);
  }

  /** @internal Brings the summary up to date, for a loop that composes its messages itself. Records its own effects. */
  async summarize(
    all: readonly PromptMessage[],
    limit: number,
  ): Promise<{ readonly summary: Summary | undefined; readonly gaveUp: boolean }> {
    await this.#summarizer?.advance(all, this.#lastStep, limit);
    return { summary: this.#summarizer?.summary, gaveUp: this.#summarizer?.gaveUp ?? false };
  }

  /** @internal Stops the next summary request from reusing the last prompt, because that prompt was refused or incomplete. */
  discardRequest(): void {
    this.#lastStep = undefined;
  }

  /** Builds a step's request. Call it inside the model's effect, so that facts are neither recorded nor looked up in a replay. */
  async request(
    all: readonly PromptMessage[],
    shown: readonly PromptMessage[],
  ): Promise<StepRequest> {
    const { memory, use, messages, system: own, cached, bindsThinking } = this.#loop;
    const asked = messages.findLast(isUsers);
    const request = this.#query(asked);
    if (memory?.fullBriefing && bindsThinking && this.#briefing === undefined) {
      this.#fullBriefing = await memory.fullBriefing(use);
      if (this.#fullBriefing !== undefined) this.#briefing = "";
    }
    this.#briefing ??= await memory?.briefing(request, use);
    const toolSearch = this.#toolSearch;
    const offered = await toolSearch?.offered(
      cached ? this.#query(messages.find(isUsers)) : request,
      all,
    );
    const notes = [this.#briefing, await toolSearch?.suggestions(request)];
    // Recalled facts and tool hints change each turn, so put them late to keep the prompt cache: before the user's request or its summary.
    const first = shown.findIndex(isUsers);
    const latest = asked && shown.includes(asked) ? shown.indexOf(asked) : first;
    const noted = withNotes({ system: own, transcript: shown }, notes, cached ? latest : -1);
    const { system, transcript } = withNotes(noted, [this.#fullBriefing], cached ? first : -1);
    const tools = [...this.#always, ...(offered ?? [])];
    const step = {
      messages: acceptable(toolSearch?.asOffered(transcript) ?? transcript),
      ...(system === undefined ? {} : { system }),
      tools: tools.map(({ name, description, schema }) => ({ name, description, input: schema })),
    };
    if (this.#continues && shown.length > 0) this.#lastStep = { request: step, length: all.length };
    return step;
  }

  /** Builds a step's request without its messages, for a custom loop. */
  async setting(all: readonly PromptMessage[]): Promise<Setting> {
    const { messages: _, ...setting } = await this.request(all, []);
    return setting;
  }

  /** Converts the model's calls of the generic `use_tool` tool into calls of the tools that they name. */
  meant<Answer extends { readonly toolCalls: readonly LoopCall[] }>(answer: Answer): Answer {
    const toolSearch = this.#toolSearch;
    return toolSearch
      ? { ...answer, toolCalls: answer.toolCalls.map((one) => toolSearch.meant(one)) }
      : answer;
  }

  /** Builds the search query for relevant facts and tools. */
  #query(asked: { readonly text: string } | undefined): string {
    const { task, system } = this.#loop;
    return truncateMiddle([task, asked ? asked.text : system].filter(Boolean).join("\n"), 2_000);
  }

  /** Counts a step that only searched for tools, so that it is exempt from the step limit, up to `FREE_LOOKUPS` times. */
  called(calls: readonly { readonly name: string }[]): void {
    const looksUp = calls.every(({ name }) => name === this.#toolSearch?.finder.name);
    if (looksUp && this.freeSteps < FREE_LOOKUPS) this.freeSteps++;
  }
}

/** Throws `INVALID_CONTRACT` if `maxTools` or `summary` is invalid. */
export function checkPromptOptions({ summary, maxTools = 20 }: PromptOptions): void {
  if (maxTools !== Infinity && !(Number.isInteger(maxTools) && maxTools >= 2)) {
    throw invalid(`maxTools is a whole number from 2, or Infinity, not ${quote(maxTools)}.`);
  }
  if (summary === undefined) return;
  if (typeof summary?.maxTokens !== "number" || !(summary.maxTokens >= 100))
    throw invalid(`summary is { maxTokens }, with 100 or more, not ${quote(summary)}.`);
  assertKnownKeys("summary", summary, ["maxTokens", "route", "onSummary"]);
}

/** Prepends extra texts to the user message at index `at`. If there is no such message, appends them to the system prompt. */
function withNotes(
  prompt: { readonly system: string | undefined; readonly transcript: readonly PromptMessage[] },
  notes: readonly (string | undefined)[],
  at: number,
): typeof prompt {
  const { system, transcript } = prompt;
  const [said, message] = [notes.filter(Boolean), transcript[at]];
  if (said.length === 0) return prompt;
  if (message?.role !== "user") {
    return { system: [system, ...said].filter(Boolean).join("\n\n"), transcript };
  }
  return {
    system,
    transcript: transcript.with(at, { ...message, text: [...said, message.text].join("\n\n") }),
  };
}

function isUsers(message: PromptMessage): message is PromptMessage & { readonly text: string } {
  return message.role === "user";
}

function invalid(text: string): MeshError {
  return new MeshError("INVALID_CONTRACT", text);
}
