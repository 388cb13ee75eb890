import {
  MeshError,
  assistantContract,
  conversationAt,
  conversationThread,
  isMeshError,
  type ConversationAddress,
  type ConversationEntry,
} from "@plexus/core";
import { memory, openMemory, type Fact, type Memory } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import type { Recorded } from "@plexus/workflow";
import { z } from "zod";
import { entriesBackwards } from "../client/backwards.ts";
import { listAllConversations, matches, type ListAllOptions } from "../client/list-all.ts";
import { importedEntries } from "../formats/import.ts";
import { isUnfinished } from "../log/copy.ts";
import { DEFINITION } from "../log/definition.ts";
import { overviewOf } from "../log/overview.ts";
import { apply, isBusy, readState } from "../log/state.ts";
import { factsOf } from "../turn/memory.ts";

/** The whole log of a conversation since its last deletion, with the branches that edits have abandoned. Plain JSON. */
export interface Recording {
  readonly format: typeof FORMAT;
  readonly assistant: string;
  readonly conversation: ConversationAddress;
  readonly entries: readonly Recorded<ConversationEntry>[];
  /** The memory facts that the conversation's prompts included and that are not deleted yet, by {@link factKey}. */
  readonly facts: Readonly<Record<string, Pick<Fact, "text" | "source" | "at">>>;
}

/** Selects the conversations to replay, with the filters of `listAllConversations`. */
export type RecordingFilter = Pick<
  ListAllOptions,
  "since" | "until" | "tenant" | "outcome" | "feedback"
>;

const FORMAT = "plexus-conversation-1";

const SAVED = z.object({
  format: z.literal(FORMAT),
  assistant: z.string(),
  conversation: z.looseObject({ id: z.string() }),
  entries: z.array(
    z.object({ event: z.looseObject({ type: z.string() }), position: z.int(), at: z.number() }),
  ),
  facts: z.record(z.string(), z.object({ text: z.string(), source: z.string(), at: z.number() })),
});

/** The key of a memory fact in a recording. It includes the assistant's name, because hand-offs involve several memories. */
export const factKey = (speaker: string, id: string): string => `${speaker}/${id}`;

/** Lists the stored conversations that match, the most recently used first. */
export async function listRecordings(
  mesh: Mesh,
  assistant: string,
  filter: RecordingFilter & Pick<ListAllOptions, "signal">,
  limit = Infinity,
): Promise<ConversationAddress[]> {
  const found: ConversationAddress[] = [];
  let cursor: string | undefined;
  do {
    const page = await listAllConversations(mesh, assistant, { ...filter, limit: 100, cursor });
    found.push(...page.conversations.map((one) => conversationAt(conversationThread(one))));
    cursor = page.next;
  } while (cursor !== undefined && found.length < limit);
  return found.slice(0, limit);
}

/** Reads a stored conversation. It needs no host, and only the right to read. Undefined: it was deleted or forgotten meanwhile. */
export async function readRecording(
  mesh: Mesh,
  assistant: string,
  conversation: ConversationAddress,
): Promise<Recording | undefined> {
  const store = mesh.threads(assistantContract(assistant));
  const log = { store, thread: conversationThread(conversation) };
  const entries: Recorded<ConversationEntry>[] = [];
  try {
    for await (const { event, position, at } of entriesBackwards(log, 0, Infinity)) {
      if (event.type === "deleted") break;
      entries.push({ event, position, at });
    }
  } catch (error) {
    if (isMeshError(error, "FORGOTTEN")) return undefined;
    throw error;
  }
  entries.reverse();
  if (entries.length === 0 || isUnfinished(entries)) return undefined;
  const recording = { format: FORMAT, assistant, conversation, entries } as const;
  return { ...recording, facts: await readFacts(mesh, recording) };
}

/**
 * Reads a saved {@link Recording}, a list of messages as `import()` takes them, or `{ id, messages }`. Throws `INVALID_INPUT`.
 * @param id for a conversation that names none
 */
export function recordingOf(value: unknown, assistant: string, id: string): Recording {
  const given = Object(value) as { format?: unknown; id?: unknown; messages?: unknown };
  if (given.format !== undefined) {
    const { error } = SAVED.safeParse(value);
    if (error) throw invalid(`It is no saved conversation: ${z.prettifyError(error)}`);
    const saved = value as Recording;
    if (saved.assistant === assistant) return saved;
    throw invalid(`It is a conversation of ${saved.assistant}, and not of ${assistant}.`);
  }
  const messages = Array.isArray(value) ? value : given.messages;
  if (!Array.isArray(messages))
    throw invalid("A conversation is a list of messages, or { id, messages }.");
  return {
    format: FORMAT,
    assistant,
    conversation: { id: ["string", "number"].includes(typeof given.id) ? String(given.id) : id },
    entries: importedEntries(messages).map((event, at) => ({ event, position: at + 1, at: 0 })),
    facts: {},
  };
}

/** Applies the filter of staff's list to a conversation from a file. Throws `INVALID_INPUT` if the file lacks what the filter asks for. */
export function isChosen({ conversation, entries }: Recording, filter: RecordingFilter): boolean {
  const { since = -Infinity, until = Infinity, tenant, outcome, feedback } = filter;
  const updatedAt = entries.at(-1)?.at ?? 0;
  if (updatedAt === 0 && (filter.since ?? filter.until ?? tenant ?? feedback) !== undefined)
    throw invalid("A list of messages has no time, tenant or feedback to choose by.");
  if (updatedAt < Number(since) || updatedAt >= Number(until)) return false;
  if (tenant !== undefined && conversation.tenant !== tenant) return false;
  if (outcome === undefined && feedback === undefined) return true;
  const state = readState({ snapshot: undefined, records: [] });
  for (const entry of entries) apply(state, entry, 0);
  const overview = overviewOf(state);
  if (overview === undefined) return false;
  const busy = isBusy(state);
  return matches({ ...overview, feedback: overview, busy }, filter);
}

/** Opens a memory by the name that a definition has recorded. */
export function memoryNamed(mesh: Parameters<typeof openMemory>[0], name: string): Memory {
  return openMemory(mesh, memory(name.slice("memory-".length)));
}

async function readFacts(
  mesh: Mesh,
  { assistant, conversation, entries }: Omit<Recording, "facts">,
): Promise<Recording["facts"]> {
  const memories = new Map<string, string | undefined>();
  /** For each assistant that answered in the conversation: its memory's name, and the ids of the facts that its prompts included. */
  const factsBySpeaker = new Map<string, { readonly memory: string; readonly ids: Set<string> }>();
  let speaker = assistant;
  for (const { event } of entries) {
    if (event.type === "turn-start") speaker = event.speaker ?? assistant;
    if (event.type === "handoff") speaker = event.to;
    const { digest = "", body, briefing } = DEFINITION.in(event) ?? {};
    if (body) memories.set(digest, body.memory);
    const name = memories.get(digest);
    if (briefing === undefined || name === undefined) continue;
    const ids = factsBySpeaker.get(speaker)?.ids ?? new Set<string>();
    for (const { id } of briefing.facts) ids.add(id);
    factsBySpeaker.set(speaker, { memory: name, ids });
  }
  const facts: Record<string, Recording["facts"][string]> = {};
  for (const [name, { memory: stored, ids }] of factsBySpeaker) {
    const about = { memory: memoryNamed(mesh, stored), assistant: { name }, conversation };
    const kept = await factsOf(about)!
      .list()
      .catch((error: unknown) => {
        // If the memory is permanently unreadable, replay without its facts. The replay's report mentions that they are missing.
        if (isMeshError(error) && !error.retryable) return [];
        throw error;
      });
    for (const { id, text, source, at } of kept)
      if (ids.has(id)) facts[factKey(name, id)] = { text, source, at };
  }
  return facts;
}

function invalid(text: string): MeshError {
  return new MeshError("INVALID_INPUT", text);
}
