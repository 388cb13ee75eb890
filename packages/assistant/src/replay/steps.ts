import {
  canonicalJson,
  conversationThread,
  isSummaryName,
  toMeshError,
  type Attachment,
  type ConversationAddress,
  type ConversationEntry,
  type ReplyEntry,
  type TurnCost,
  type TurnDefinition,
} from "@plexus/core";
import type { Ask, Models, ToolSpec } from "@plexus/llm";
import { applyWithReferences } from "../files/fold.ts";
import { loaded } from "../files/turn-files.ts";
import { BRANCH } from "../log/branch.ts";
import {
  DEFINITION,
  type DefinitionBody,
  type DefinitionNote,
  type RecordedTool,
} from "../log/definition.ts";
import { readState } from "../log/state.ts";
import { releasedReply } from "../turn/checks.ts";
import type { Candidate, Resolved } from "./candidate.ts";
import { Labels, type LabelledCall } from "./labels.ts";
import {
  modelReply,
  rebuildPrompts,
  type Described,
  type Prefix,
  type RebuiltPrompt,
  type RecordedPart,
} from "./prompts.ts";
import { factKey, type Recording } from "./recording.ts";

/** The location of one model reply in a recorded conversation. `number` counts the model's replies in its turn, from 1. */
export interface StepPlace {
  readonly conversation: ConversationAddress;
  readonly turn: string;
  readonly number: number;
}

/** One definition's request for a step. */
export interface StepRequest extends Pick<RebuiltPrompt, "ask" | "meant" | "repair"> {
  /** The JSON Schema of the definition's `output`. */
  readonly output: DefinitionBody["output"];
  /** The ids of the model's deployments. */
  readonly models: readonly string[];
}

/** A recorded reply, with the requests that ask for it again. */
export interface ReplayStep extends StepPlace {
  readonly is: "ready";
  readonly definition: TurnDefinition | undefined;
  readonly feedback: ReturnType<Labels["feedback"]>;
  readonly recorded: TurnCost & {
    readonly text: string;
    readonly calls: LabelledCall[];
    readonly cutOff?: true;
  };
  /** The calls that people have refused anywhere in the conversation. */
  readonly refused: readonly LabelledCall[];
  readonly candidate: StepRequest & Pick<Resolved, "model" | "tools">;
  /** The request as the originally recorded definition builds it. Absent if the turn recorded no definition, or `withOld` is false. */
  readonly old: StepRequest | undefined;
  /** The ways in which the conversation in the requests differs from the one that the model has read. */
  readonly caveats: readonly string[];
}

/** A recorded reply that is not replayed. `failed` means that the definition under test could not be evaluated for its turn. */
export interface UnaskedStep extends StepPlace {
  readonly is: "skipped" | "failed";
  readonly why: string;
}

/** How the steps of a conversation are prepared. */
export interface StepOptions {
  readonly candidate: Candidate;
  /** The assistant whose steps are replayed. After a hand-off, it may be another than the conversation's own. */
  readonly speaker: string;
  /** Whether the requests of the recorded definition are rebuilt too. */
  readonly withOld: boolean;
  /** Ranks tools by words. */
  readonly rank: Models["rank"];
}

/** Consecutive model steps of a turn that ran under the same recorded assistant definition (`note`). */
interface StepGroup {
  readonly note: DefinitionNote | undefined;
  readonly steps: number[];
}

const REPLY = /^model\.(\d+)(?:\.draft)?$/;

/** Folds a conversation, and yields each reply of a model with the requests for it. It reads only the recording. */
export async function* replaySteps(
  recording: Recording,
  options: StepOptions,
): AsyncGenerator<ReplayStep | UnaskedStep, void> {
  const { assistant: home, conversation, entries } = recording;
  const state = readState({ snapshot: undefined, records: [] });
  const files = new Map<string, Attachment>();
  const reader = new PartReader(recording, options);
  const place = { home, conversation, state, thread: conversationThread(conversation) };
  const withFiles: RecordedPart["withFiles"] = async (all) => all.map((one) => loaded(one, files));
  const running = () => {
    const { turn } = state;
    return turn ? reader.steps({ ...place, withFiles, turn, speaker: turn.speaker ?? home }) : [];
  };
  for (const entry of entries) {
    const { event } = entry;
    if (event.type === "turn-end" || event.type === "handoff" || BRANCH.in(event)) yield* running();
    reader.learn(event, entry.at);
    applyWithReferences(state, entry, 0, (digest, file) => files.set(digest, file));
  }
  yield* running();
}

class PartReader {
  readonly #recording: Recording;
  readonly #options: StepOptions;
  readonly #labels: Labels;
  readonly #refused: LabelledCall[];
  readonly #bodies = new Map<string, DefinitionBody>();
  readonly #tools = new Map<string, readonly RecordedTool[]>();
  readonly #texts = new Map<string, string>();
  readonly #notedAt = new WeakMap<DefinitionNote, number>();

  constructor(recording: Recording, options: StepOptions) {
    this.#recording = recording;
    this.#options = options;
    this.#labels = new Labels(recording);
    this.#refused = this.#labels.refused;
  }

  learn(entry: ConversationEntry, at: number): void {
    const note = DEFINITION.in(entry);
    if (note) this.#notedAt.set(note, at);
    if (note?.body) this.#bodies.set(note.digest, note.body);
    for (const [digest, text] of Object.entries(note?.texts ?? {})) this.#texts.set(digest, text);
    if (note?.tools) this.#tools.set(note.body!.tools, note.tools);
  }

  async *steps(part: RecordedPart): AsyncGenerator<ReplayStep | UnaskedStep, void> {
    const { conversation, turn, speaker } = part;
    const before = turn.earlier.flatMap(stepGroupsOf).flatMap(({ steps }) => steps).length;
    const placeOf = (step: number) => ({ conversation, turn: turn.id, number: before + step });
    for (const { note, steps } of stepGroupsOf(turn)) {
      let prepared: Awaited<ReturnType<PartReader["prepare"]>> | Pick<UnaskedStep, "is" | "why">;
      try {
        prepared =
          speaker === this.#options.speaker
            ? await this.prepare(part, note)
            : skipped(`assistant ${speaker} has answered`);
      } catch (error) {
        prepared = { is: "failed", why: toMeshError(error).message };
      }
      for (const step of steps)
        yield Object.assign(placeOf(step), "why" in prepared ? prepared : prepared.step(step));
    }
  }

  async prepare(part: RecordedPart, note: DefinitionNote | undefined) {
    const { turn } = part;
    const body = this.#bodies.get(note?.digest ?? "");
    // A skill without a stored text was not loaded, so no prompt takes its text.
    const texts = Object.entries(body?.skills?.texts ?? {}).map(
      ([name, digest]) => [name, this.#texts.get(digest) ?? ""] as const,
    );
    const old = body && { body, tools: this.#tools.get(body.tools) ?? [], texts: new Map(texts) };
    const candidate = await this.#options.candidate.resolve(part, old);
    if (candidate === undefined) return skipped("the turn has recorded no definition");
    const { prefix, hasAllFacts } = this.#prefixOf(part, note, old ?? candidate);
    const asks = await rebuildPrompts(part, candidate, prefix);
    const hasSameOutput = canonicalJson(body?.output) === canonicalJson(candidate.body.output);
    const form = hasSameOutput ? candidate.form : undefined;
    const olds =
      old && this.#options.withOld
        ? await rebuildPrompts(part, { ...old, form }, prefix)
        : undefined;
    const step = (
      number: number,
    ): Omit<ReplayStep, keyof StepPlace> | ReturnType<typeof skipped> => {
      const [said, prompt] = [modelReply(turn, number)!, asks.get(number)];
      if (said.parts?.some(({ type }) => type === "provider-call"))
        return skipped("the provider has run a tool of its own");
      if (!["user", "tool"].includes(prompt?.ask.messages?.at(-1)?.role ?? ""))
        return skipped("the reply follows no message and no result");
      const caveats = [
        !hasAllFacts && "facts of the memory have changed since, or cannot be read",
        !prompt!.isWhole && "a summary is missing, or other items are left out than then",
        candidate.tools.some(runsAtProvider) && "a provider's own tools are offered as plain ones",
      ];
      const version = note?.version !== undefined && { version: note.version };
      return {
        is: "ready",
        definition: note && { digest: note.digest, ...version },
        feedback: this.#labels.feedback(turn.id),
        recorded: this.#decisionIn(part, number, said),
        refused: this.#refused,
        candidate: { ...requestOf(prompt!, candidate), ...pickModel(candidate) },
        old: olds && requestOf(olds.get(number)!, old!),
        caveats: caveats.filter((one) => one !== false),
      };
    };
    return { step };
  }

  #decisionIn({ turn }: RecordedPart, step: number, said: ReplyEntry): ReplayStep["recorded"] {
    const { text, toolCalls, inputTokens, outputTokens, costUsd, unpriced, model } = said;
    // A checked reply gives its calls their ids only when it is published.
    const published = turn.steps.find(({ effect }) => effect === `model.${step}`) as ReplyEntry;
    const calls = toolCalls.map((call, at) =>
      this.#labels.call(turn.id, { ...call, id: published?.toolCalls[at]?.id ?? call.id }),
    );
    const isUnknown = (unpriced ?? model === "") && { unpriced: true as const };
    const isCut = said.finishReason === "length" && { cutOff: true as const };
    return { text, calls, inputTokens, outputTokens, costUsd, ...isUnknown, ...isCut };
  }

  #prefixOf({ turn, speaker }: RecordedPart, note: DefinitionNote | undefined, by: Described) {
    const { heading, facts = [], isFull = false } = note?.briefing ?? {};
    const kept = facts.flatMap(({ id, ...when }) => {
      const fact = this.#recording.facts[factKey(speaker, id)];
      return fact ? [{ id, fact, when }] : [];
    });
    const lines = kept.map(({ id, fact: { text, source }, when }) =>
      JSON.stringify({ id, text, source, ...when }),
    );
    const hasAllFacts =
      kept.length === facts.length &&
      kept.every(({ fact }) => fact.at <= this.#notedAt.get(note!)!);
    // If the turn recorded neither a definition nor a summary, its model read the whole history, so the replay must not summarize.
    const readAll = !note && !turn.steps.some(({ effect = "" }) => isSummaryName(effect));
    const prefix: Prefix = {
      summary: readAll ? { maxTokens: Infinity } : by.body.summary,
      model: note ? by.body.model : { names: by.body.model?.names ?? [] },
      briefing: lines.length > 0 ? { text: [heading, ...lines].join("\n"), isFull } : undefined,
      ranks: note?.ranks,
      rank: this.#options.rank,
    };
    return { prefix, hasAllFacts };
  }
}

/** Groups a turn's model replies by the definition recorded before them. Skips replies that staff released from an earlier turn. */
function stepGroupsOf(turn: RecordedPart["turn"]): StepGroup[] {
  const groups: StepGroup[] = [{ note: undefined, steps: [] }];
  let last = releasedReply({ turn }) ? 1 : 0;
  for (const entry of turn.steps) {
    const note = DEFINITION.in(entry);
    if (note) groups.push({ note, steps: [] });
    const step = Number(REPLY.exec(entry.effect ?? "")?.[1]);
    if (step > last) groups.at(-1)!.steps.push((last = step));
  }
  return groups.filter(({ steps }) => steps.length > 0);
}

function skipped(why: string) {
  return { is: "skipped", why } as const;
}

function pickModel({ model, tools }: Resolved) {
  return { model, tools };
}

function runsAtProvider({ offer }: RecordedTool): boolean {
  return offer?.provider?.executes === true;
}

function requestOf({ ask, meant, repair }: RebuiltPrompt, { body }: Described): StepRequest {
  return {
    ask: withoutRemoteTools(ask),
    meant,
    models: body.model?.names ?? [],
    output: body.output,
    repair(answer) {
      const again = repair(answer);
      return again && withoutRemoteTools(again);
    },
  };
}

/** A provider runs its own tools and MCP servers within the request, so the request must name none. */
function withoutRemoteTools({ tools, providerOptions, ...ask }: Ask): Ask {
  const options = Object.entries(providerOptions ?? {}).map(([provider, given]) => {
    const { mcpServers: _, ...rest } = given;
    return [provider, rest] as const;
  });
  return {
    ...ask,
    parts: { reasoning: false },
    ...(tools && { tools: tools.map(asPlainTool) }),
    ...(providerOptions && { providerOptions: Object.fromEntries(options) }),
  };
}

function asPlainTool(tool: ToolSpec): ToolSpec {
  const { name, description, input, provider } = tool;
  return provider?.executes ? { name, description, input } : tool;
}
