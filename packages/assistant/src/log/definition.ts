import type { ConversationEntry, SummaryOptions, TurnDefinition } from "@plexus/core";
import type { JsonSchema, ModelRequest, ToolSpec } from "@plexus/llm";
import type { RunningTurn } from "./running-turn.ts";
import { stepNote } from "./notes.ts";

/* docs/internals/conversation.md explains what a turn records of its definition, and when. */

/** A tool's definition as the log records it, without the tool's code. */
export interface RecordedTool {
  readonly name: string;
  readonly description: string;
  readonly schema: JsonSchema;
  /** `true` if every call needs approval. A string is the digest of the source of the approval function. */
  readonly approve?: true | string;
  /** The digest of the tool's rule in `toolApproval`. */
  readonly policy?: string;
  readonly offer?: Pick<ToolSpec, "provider" | "options">;
}

/** The properties of a model that shape its prompts. */
export interface ModelTraits {
  /** The ids of the deployments that may answer. */
  readonly names: readonly string[];
  readonly caches?: boolean | undefined;
  readonly bindsThinking?: boolean | undefined;
  readonly context?: number | undefined;
}

/** The options of an assistant that go into the requests for its replies. */
export interface ModelSettings extends Pick<
  ModelRequest,
  | "temperature"
  | "maxTokens"
  | "reasoningEffort"
  | "promptCache"
  | "providerOptions"
  | "topP"
  | "seed"
> {
  /** How hard the model reasons. Unlike with `reasoningEffort`, the AI SDK derives the thinking budget, and may add it to `maxTokens`. */
  readonly reasoning?:
    | "provider-default"
    | "none"
    | "minimal"
    | "low"
    | "medium"
    | "high"
    | "xhigh"
    | "max";
  /** Whether the model may or must call a tool, in every step. If it must, a turn completes after `maxSteps`, whose default is then 1. */
  readonly toolChoice?:
    | "auto"
    | "none"
    | "required"
    | { readonly type: "tool"; readonly toolName: string };
  /** A reply ends before any of these texts. */
  readonly stopSequences?: readonly string[];
}

/** The parts of an assistant's definition that decide what its model reads. */
export interface DefinitionBody {
  readonly instructions?: string | undefined;
  /** The digest of the list of tools. The list is stored apart, because instructions may differ in every turn. */
  readonly tools: string;
  /** Absent if the turn failed before it had a model. */
  readonly model?: ModelTraits | undefined;
  readonly settings: ModelSettings;
  readonly summary?: Pick<SummaryOptions, "maxTokens"> | undefined;
  readonly maxTools?: number | undefined;
  readonly handoffs?: readonly string[] | undefined;
  readonly userApproves?: readonly string[] | undefined;
  /** The name of the assistant's `memory`, the store of facts about users. */
  readonly memory?: string | undefined;
  /** The tools for skills, and the digest of each skill's text by its name. `instructions` ends with their catalog. */
  readonly skills?:
    | { readonly tools: readonly RecordedTool[]; readonly texts: Readonly<Record<string, string>> }
    | undefined;
  readonly output?: JsonSchema | undefined;
}

/** Records which memory facts a prompt included. Their texts stay in the memory alone, so that deleting a fact erases it. */
export interface RecordedBriefing {
  readonly heading: string;
  /** The ids of the facts, each with its `age` or `date` as the model read it. */
  readonly facts: readonly { readonly id: string }[];
  /** True if the prompt listed all facts of the memory, rather than a selection. */
  readonly isFull: boolean;
}

/** The value of a hidden log entry that records the assistant's definition, as used for the later replies of its turn. */
export interface DefinitionNote extends TurnDefinition {
  /** The definition itself. Omitted if an earlier entry of the conversation already stores a definition with the same digest. */
  readonly body?: DefinitionBody;
  /** The tool definitions. Omitted if an earlier entry already stores the list whose digest is `body.tools`. */
  readonly tools?: readonly RecordedTool[];
  /** The skills whose texts the model has read. */
  readonly loaded?: readonly string[] | undefined;
  /** The loaded skills' texts by digest, except those that an earlier entry already stores. */
  readonly texts?: Readonly<Record<string, string>>;
  readonly briefing?: RecordedBriefing | undefined;
  /** The ranking that each tool search returned, keyed by the search's digest. Embeddings may decide the order. */
  readonly ranks?: Readonly<Record<string, readonly number[]>> | undefined;
}

/** The fields of a conversation's state that this file uses. */
export interface KnowsDefinitions {
  /** The digests of the bodies, tool lists and skills in the log since the deletion at `since`. An old snapshot may keep them past a later one. */
  definitions?: { readonly since: number; readonly digests: readonly string[] };
  readonly deletedAt?: number;
}

/** Bounds the state. A definition that has dropped out of the list is stored again. */
const MAX_DIGESTS = 128;

/** The effect name under which a turn stores its nth record of the assistant's definition. */
export const definitionEffect = (number: number): string => `definition.${number}`;

export const DEFINITION = stepNote<DefinitionNote>(/^definition\./);

/** The digests of the definitions, tool lists and skill texts that the log already stores, and that need not be stored again. */
export function storedDigests({ definitions, deletedAt = 0 }: KnowsDefinitions): readonly string[] {
  return definitions?.since === deletedAt ? definitions.digests : [];
}

/** Folds an entry into the list of stored digests. */
export function applyDefinition(state: KnowsDefinitions, entry: ConversationEntry): void {
  const note = DEFINITION.in(entry);
  if (!note?.body && !note?.texts) return;
  const { digest, body, texts = {} } = note;
  const added = [...(body ? [digest, body.tools] : []), ...Object.keys(texts)];
  const older = storedDigests(state).filter((one) => !added.includes(one));
  const digests = [...older, ...added].slice(-MAX_DIGESTS);
  state.definitions = { since: state.deletedAt ?? 0, digests };
}

/** The field `definition` for the end of a turn: the one with which the turn began, also after a hand-off or a deploy. */
export function definitionOfTurn(turn: RunningTurn): { definition?: TurnDefinition } {
  const [first] = (turn.earlier[0] ?? turn).steps.flatMap((one) => DEFINITION.in(one) ?? []);
  if (first === undefined) return {};
  const { digest, version } = first;
  return { definition: { digest, ...(version !== undefined && { version }) } };
}
