import {
  MeshError,
  assistantContract,
  conversationAt,
  conversationGroup,
  quote,
  type ConversationOwner,
} from "@plexus/core";
import type { Mesh, ThreadSummary } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import type { ConversationMetadata } from "../log/protocol/detail-inputs.ts";
import { detailsOf } from "../log/details.ts";
import { indexing } from "../log/overview.ts";
import { isBusy, readState } from "../log/state.ts";
import { nameOf, ownerOf } from "./conversation.ts";

/** Selects the owner whose conversations are listed, and the page. */
export interface ListOptions extends ConversationOwner {
  /** Page size. Default 20, at most 100. */
  readonly limit?: number | undefined;
  /** The `next` value of the previous page. */
  readonly cursor?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** A conversation in a list. */
export interface ListedConversation {
  readonly id: string;
  /** The title that a rename or a model has given it, or else the first 100 characters of its first message. */
  readonly title: string;
  /** The value of `setMetadata`, if it was called. */
  readonly metadata?: ConversationMetadata;
  /** The time of the last activity, in milliseconds since the epoch. */
  readonly updatedAt: number;
  /** True if a turn is running or a message is waiting. */
  readonly busy: boolean;
  /** How many calls wait for approval. */
  readonly questions: number;
}

/** A page of conversations, the most recently used first. */
export interface ConversationList {
  readonly conversations: readonly ListedConversation[];
  /** Pass this as `cursor` to get the next page. Absent on the last page. */
  readonly next?: string;
}

interface Place {
  readonly at: number;
  readonly thread: string;
}

const [LIMIT, MAX_LIMIT] = [20, 100];
/** Maximum number of records in a batch of concurrent reads. Each record has at most 512 KiB. */
const RECORDS_AT_ONCE = 32;
/** Finding a conversation in the list of all costs about as much as reading this many summaries in a batch. */
const SEARCH_COST = 4;

/**
 * Lists the conversations that one user has with an assistant, or those without an owner. It needs no host.
 * Rejects with `INVALID_INPUT`.
 *
 * @example
 * ```ts
 * import { connect } from "plexus";
 * import { listConversations } from "plexus/assistant";
 *
 * await using mesh = await connect();
 * const { conversations } = await listConversations(mesh, "support", { user: "customer-17" });
 * ```
 */
export async function listConversations(
  mesh: Mesh,
  assistant: Assistant | string,
  { limit = LIMIT, cursor, signal, ...owner }: ListOptions = {},
): Promise<ConversationList> {
  if (!Number.isInteger(limit) || limit < 1 || limit > MAX_LIMIT) {
    const text = `limit is a whole number from 1 to ${MAX_LIMIT}, not ${quote(limit)}.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  const last = cursor === undefined ? undefined : placeOf(cursor);
  const store = mesh.threads(assistantContract(nameOf(assistant)));
  const left = (await threadsOf(store, ownerOf(owner), limit, last, signal))
    .filter((one) => one.state !== "canceled" && (!last || newestFirst(last, one) < 0))
    .toSorted(newestFirst);
  const page = left.slice(0, limit);
  const conversations: ListedConversation[] = [];
  for (const batch of batchesOf(page)) {
    signal?.throwIfAborted();
    const reads = batch.map(async ({ thread, at }) => {
      const read = readState(await store.read(thread));
      const [{ title, questions }, { metadata }] = [read, detailsOf(read)];
      if (title === undefined) return []; // deleted, with an erasure pending
      const { id } = conversationAt(thread);
      const own = metadata && { metadata: JSON.parse(metadata) as ConversationMetadata };
      return Object.assign(
        { id, title, updatedAt: at, busy: isBusy(read), questions: questions.length },
        own,
      );
    });
    conversations.push(...(await Promise.all(reads)).flat());
  }
  const end = left.length > limit ? page.at(-1) : undefined;
  return { conversations, ...(end && { next: `${end.at}:${end.thread}` }) };
}

/**
 * Returns an owner's threads, at least those of the page after `last` and one more. An owner with very many, such as a program, fills the
 * page sooner from the newest conversations of its tenant. That search ends when it has cost as much as reading all of the owner's.
 */
async function threadsOf(
  store: ReturnType<Mesh["threads"]>,
  owner: ConversationOwner,
  limit: number,
  last: Place | undefined,
  signal: AbortSignal | undefined,
): Promise<ThreadSummary[]> {
  const group = conversationGroup(owner);
  let budget = (await store.groupSize(group, signal)) / SEARCH_COST;
  if (budget < 2 * Math.max(limit, LIMIT)) return store.ofGroup(group, signal);
  const query = { indexing, group: owner.tenant, flags: 0, until: (last?.at ?? Infinity) + 1 };
  const found: ThreadSummary[] = [];
  for await (const batch of (await store.listing(query, signal)).batches) {
    for (const one of batch) {
      // The page orders the conversations of one millisecond by name, so it needs them all.
      if (found.filter(({ at }) => at > one.at).length > limit) return found;
      if (--budget < 0) return store.ofGroup(group, signal);
      const { user, tenant } = conversationAt(one.thread);
      const isOwn = user === owner.user && tenant === owner.tenant;
      if (isOwn && (!last || newestFirst(last, one) < 0) && (await one.overview()) !== null)
        found.push(one);
    }
  }
  return found;
}

/** Groups the threads that are read at the same time. Long texts, and files that an earlier release has stored, make a read large. */
function batchesOf<T extends { readonly position: number }>(threads: readonly T[]): T[][] {
  const batches: T[][] = [];
  let records = Infinity;
  for (const thread of threads) {
    if (records + thread.position > RECORDS_AT_ONCE) {
      batches.push([]);
      records = 0;
    }
    batches.at(-1)!.push(thread);
    records += thread.position;
  }
  return batches;
}

function newestFirst(a: Place, b: Place): number {
  return b.at - a.at || Number(a.thread > b.thread) - Number(a.thread < b.thread);
}

function placeOf(cursor: string): Place {
  const [, at, thread] = /^([\d.]+):(.+)$/s.exec(cursor) ?? [];
  if (thread !== undefined) return { at: Number(at), thread };
  throw new MeshError(
    "INVALID_INPUT",
    `${quote(cursor)} is not a cursor. Pass the value of next from the previous page.`,
  );
}
