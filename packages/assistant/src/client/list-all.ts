import {
  MeshError,
  assistantContract,
  conversationAt,
  currentWork,
  isMeshError,
  quote,
  type ConversationOwner,
  type Rating,
} from "@plexus/core";
import type { ListedThread, Mesh } from "@plexus/mesh";
import { z } from "zod";
import type { Assistant } from "../assistant.ts";
import { parse } from "../log/protocol/command-inputs.ts";
import type { ConversationMetadata } from "../log/protocol/detail-inputs.ts";
import type { TurnEnding } from "../log/details.ts";
import { flagsOf, indexing, overviewOf, ratingFilters, type Overview } from "../log/overview.ts";
import { readState } from "../log/state.ts";
import { nameOf } from "./conversation.ts";
import type { ListedConversation } from "./list.ts";

/** The values of the filter `outcome`. */
// oxfmt-ignore
export const CONVERSATION_OUTCOMES = ["completed", "failed", "stopped", "replaced", "blocked", "waiting", "running"] as const;

/** Selects among all conversations of an assistant. A conversation must match every filter that is given. */
export interface ListAllOptions {
  /** Matches if `updatedAt` is this time or later. A number is milliseconds since the epoch. */
  readonly since?: Date | number | undefined;
  /** Matches if `updatedAt` is before this time. */
  readonly until?: Date | number | undefined;
  /** Matches if the user, the title or the id contains this text, in upper or lower case. */
  readonly search?: string | undefined;
  /** Lists only this tenant's conversations. Default: all tenants, or inside a handler the tenant of its call. */
  readonly tenant?: string | undefined;
  /** Matches if at least one turn ended this way. `waiting` matches a conversation with an open question, `running` a running turn. */
  readonly outcome?: TurnEnding | "waiting" | "running" | undefined;
  /** Matches if at least one answer currently has this rating. `any` matches either rating, `none` a conversation without ratings. */
  readonly feedback?: Rating | "any" | "none" | undefined;
  /** Page size. Default 20, at most 100. */
  readonly limit?: number | undefined;
  /** The `next` value of the previous page. */
  readonly cursor?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** A conversation in staff's list. */
export interface ConversationOverview extends ListedConversation, ConversationOwner {
  /** The number of turns with each outcome. */
  readonly outcomes: Readonly<Partial<Record<TurnEnding, number>>>;
  /** The number of answers with each rating. */
  readonly feedback: Readonly<Record<Rating, number>>;
}

/** A page of all conversations, the most recently used first. */
export interface ConversationOverviews {
  readonly conversations: readonly ConversationOverview[];
  /** Pass this as `cursor`, with the same filters, to get the next page. Absent on the last page. */
  readonly next?: string;
}

type Store = ReturnType<Mesh["threads"]>;

const time = z.union([z.number(), z.date().transform(Number)], "expected a Date or milliseconds");
const OPTIONS = z.strictObject({
  since: time.default(-Infinity),
  until: time.default(Infinity),
  search: z.string().toLowerCase().default(""),
  tenant: z.string().min(1).optional(),
  outcome: z.enum(CONVERSATION_OUTCOMES).optional(),
  feedback: z.enum(["up", "down", "any", "none"]).optional(),
  limit: z.int().min(1).max(100).default(20),
  cursor: z.string().optional(),
  signal: z.instanceof(AbortSignal).optional(),
});

/**
 * Pages through the conversations that all users and tenants have with an assistant. It is for staff: never offer it to customers.
 * All pages keep the order of the first one, so each conversation comes once, even if it is used meanwhile. It needs no host.
 * Rejects with `INVALID_INPUT`.
 *
 * @example
 * ```ts
 * import { connect } from "plexus";
 * import { listAllConversations } from "plexus/assistant";
 *
 * await using mesh = await connect();
 * const { conversations } = await listAllConversations(mesh, "support", { feedback: "down" });
 * ```
 */
export async function listAllConversations(
  mesh: Mesh,
  assistant: Assistant | string,
  options: ListAllOptions = {},
): Promise<ConversationOverviews> {
  const parsed = parse(OPTIONS, options);
  const { since, until, tenant = currentWork().tenant, limit, cursor, signal } = parsed;
  const [given, before] = cursor === undefined ? [] : placeOf(cursor);
  const store = mesh.threads(assistantContract(nameOf(assistant)));
  signal?.throwIfAborted();
  const flags = flagsOf([parsed.outcome, parsed.feedback]);
  const unfinished = parsed.outcome === "waiting" || parsed.outcome === "running";
  const query = { indexing, group: tenant, flags, unfinished, since, until, asOf: given, before };
  const { batches, asOf } = await store.listing(query, signal);
  const found: { order: number; one: ConversationOverview }[] = [];
  for await (const batch of batches) {
    signal?.throwIfAborted();
    const reads = batch.map(async (listed) => {
      const one = await describe(store, listed);
      if (!one || !matches(one, parsed)) return [];
      const texts = [one.id, one.title, one.user ?? ""].map((text) => text.toLowerCase());
      return texts.some((text) => text.includes(parsed.search))
        ? [{ order: listed.order, one }]
        : [];
    });
    found.push(...(await Promise.all(reads)).flat());
    if (found.length > limit) break;
  }
  return {
    conversations: found.slice(0, limit).map(({ one }) => one),
    ...(found.length > limit && { next: `${asOf}-${found[limit - 1]!.order}` }),
  };
}

/** Builds the overview of a listed conversation. Returns undefined if the conversation is forgotten or deleted. */
async function describe(
  store: Store,
  listed: ListedThread,
): Promise<ConversationOverview | undefined> {
  const stored = await listed.overview();
  if (stored === null) return undefined;
  const overview = stored ? (JSON.parse(stored) as Overview) : await readOverview(store, listed);
  if (overview === undefined) return undefined;
  const { title, questions, outcomes, up, down, metadata } = overview;
  return {
    ...conversationAt(listed.thread),
    title,
    updatedAt: listed.at,
    busy: listed.state === "busy" || overview.postponed === true,
    questions,
    outcomes,
    feedback: { up, down },
    ...(metadata && { metadata: JSON.parse(metadata) as ConversationMetadata }),
  };
}

async function readOverview(store: Store, { thread }: ListedThread): Promise<Overview | undefined> {
  try {
    return overviewOf(readState(await store.read(thread)));
  } catch (error) {
    if (isMeshError(error, "FORGOTTEN")) return undefined;
    throw error;
  }
}

/** Applies the filters `outcome` and `feedback`. */
export function matches(
  one: Pick<ConversationOverview, "feedback" | "outcomes" | "questions" | "busy">,
  { outcome, feedback }: ListAllOptions,
): boolean {
  const rated = ratingFilters(one.feedback);
  const ended = { ...one.outcomes, waiting: one.questions, running: one.busy };
  return Boolean((!outcome || ended[outcome]) && (!feedback || rated[feedback]));
}

function placeOf(cursor: string): [asOf: number, before: number] {
  const [, asOf, before] = /^(\d{1,15})-(\d{1,15})$/.exec(cursor) ?? [];
  if (before !== undefined) return [Number(asOf), Number(before)];
  const text = `${quote(cursor)} is not a cursor. Pass the value of next from the previous page.`;
  throw new MeshError("INVALID_INPUT", text);
}
