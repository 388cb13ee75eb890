import { randomUUID } from "node:crypto";
import { ByteCache, approvalIn, bytesInMemory, toMeshError } from "@plexus/core";
import {
  ThreadClient,
  boundsOf,
  isAbandoned,
  taskOf,
  type GraphMesh,
  type ThreadQuestion,
} from "@plexus/workflow/questions";
import { nowMs } from "../../base/clock.ts";
import type { Session } from "../../session.ts";
import { ThreadStore } from "../threads/threads.ts";
import type { Asker } from "./askers.ts";
import type { TaskTenants } from "./task-tenants.ts";
import { lastSequence } from "../threads/journal.ts";
import { FollowedThreads } from "./followed-threads.ts";
import { KnownThreads, type Thread, type ThreadScope } from "./known-threads.ts";
import type { Note } from "./notes.ts";
import { ignoring } from "../../base/expected-errors.ts";

/** A question of a workflow or conversation, with its id and the thread that holds it. */
export interface Located extends ThreadQuestion {
  readonly id: string;
  readonly asker: Asker;
  readonly thread: string;
}

/** An answer, expiry or withdrawal of a question, as sent to the thread's owner. The unique `ticket` tells it from an equal one. */
type Offer = Omit<NonNullable<ThreadQuestion["closed"]>, "at"> & { readonly ticket: string };

/** Cached questions expire, because forgetting a person or canceling a task adds no record to the thread. */
const CACHE_MS = 10_000;
const MAX_CACHED = 2_000;
/** How long to wait for the node to refuse an answer. `OWNER_MS` is how long to wait for the thread to get an owner. */
const VERDICT_MS = 1_500;
const OWNER_MS = 20_000;
const UNANSWERED = {
  expired: "The question was not answered in time.",
  withdrawn: "Staff have withdrawn the question.",
};

/** Reads the questions of workflows and conversations straight from their threads, so no separate record can be lost or go stale. */
export class Runs {
  readonly #session: Session;
  readonly #mesh: GraphMesh;
  readonly #tenants: TaskTenants;
  readonly #stores = new Map<string, KnownThreads>();
  readonly #followed = new FollowedThreads();
  readonly #cache = new ByteCache<Thread, { whole: boolean; atMs: number; found: Located[] }>({
    maxEntries: MAX_CACHED,
  });

  constructor(session: Session, mesh: GraphMesh, tenants: TaskTenants) {
    this.#tenants = tenants;
    this.#session = session;
    this.#mesh = mesh;
  }

  threads(asker: Asker, scope: ThreadScope): Promise<Thread[]> {
    return this.#stored(asker).read(scope);
  }

  /** Returns the address by which the inbox's record of a question leads to its thread. */
  async recordOf({ asker, thread }: Located): Promise<Note["record"]> {
    const journal = await this.#stored(asker).store.journal();
    return [asker.contract.name, await lastSequence(journal, thread)];
  }

  /** Returns a thread's open questions, and with `whole` its closed ones too. Uses a short-lived cache. */
  async recall(thread: Thread, whole: boolean): Promise<Located[]> {
    for (const one of this.#cache.keys()) {
      if (nowMs() - this.#cache.get(one)!.atMs < CACHE_MS) break;
      this.#cache.delete(one);
    }
    const known = this.#cache.get(thread);
    if (known && (known.whole || !whole)) return known.found;
    const found = await this.#read(thread, whole, ({ closed }) => whole || !closed);
    if (found.every(({ closed }) => closed))
      thread.lacks = whole && found.length === 0 ? "any" : "open";
    this.#cache.delete(thread);
    const bytes = bytesInMemory(found.map(({ asker: _shared, ...question }) => question));
    if (found.length > 0) this.#cache.set(thread, { whole, atMs: nowMs(), found }, bytes);
    return found;
  }

  async #read(
    { asker, thread }: Pick<Thread, "asker" | "thread">,
    whole: boolean,
    isWanted: (question: ThreadQuestion, id: string) => boolean,
  ): Promise<Located[]> {
    const reading = this.#followed.read(this.#stored(asker).store, asker, thread, whole);
    const all = (await reading.catch(ignoring("FORGOTTEN"))) ?? [];
    const found = all
      .filter(({ question, id }) => isWanted(question, id))
      .map(({ question, id }) => Object.assign({ asker, thread, id }, question));
    const open = found.filter(({ closed }) => !closed);
    const task = asker.kind === "graph" ? taskOf(thread) : undefined;
    // Ignore errors, because a role may read a graph but not its tasks.
    if (task && open.length > 0 && (await isAbandoned(this.#mesh, task).catch(() => false))) {
      for (const one of open) one.closed = { state: "withdrawn", at: one.askedAt };
    }
    const lacksTenant = found.some(({ tenant }) => tenant === undefined);
    const ofTask = lacksTenant ? await this.#tenants.of(task) : undefined;
    return found.map((one) => Object.assign(one, { tenant: one.tenant ?? ofTask }));
  }

  /** Finds a question in a thread by its id. Returns undefined if the thread has no such question. */
  async find(thread: Pick<Thread, "asker" | "thread">, id: string): Promise<Located | undefined> {
    const among = async (whole: boolean) =>
      (await this.#read(thread, whole, (_, other) => other === id))[0];
    return (await among(false)) ?? among(true);
  }

  /** Sends an answer to the thread's owner. Returns an error instead of throwing, since only the records show which answer counts. */
  async offer(
    { id, asker, thread, interrupt, key, position }: Located,
    offer: Offer,
    signal: AbortSignal | undefined,
  ): Promise<Error | undefined> {
    const { state, answer: value, by, via, ticket } = offer;
    const bounds = boundsOf({ timeout: OWNER_MS, ...(signal && { detach: signal }) });
    if (asker.kind === "assistant") {
      return this.#owners(asker)
        .command(thread, "answer", verdictOf(key, offer), ticket, bounds)
        .then(() => undefined, toMeshError);
    }
    const message = {
      value,
      interrupt: interrupt!,
      answerer: { by, via, ticket, ...(state === "expired" && { expired: true }) },
      question: key,
      waitMs: VERDICT_MS,
      caller: "none",
      statusOnly: true,
      durability: "sync",
    } as const;
    // All answerers use the same command id, so that a first-release host, which ignores `question`, also accepts only one answer.
    const command = `answer:${id}.${position}`;
    return this.#owners(asker)
      .tell(thread, "answer", message, command, bounds)
      .then(() => undefined, toMeshError);
  }

  /** Cancels the run if it is still waiting on this question. */
  async cancel({ asker, thread, run, key }: Located, reason: string): Promise<boolean> {
    const message = { run: run!, reason, question: key };
    const bounds = boundsOf({ timeout: OWNER_MS });
    return (
      (await this.#owners(asker).tell(thread, "cancel", message, randomUUID(), bounds)) === true
    );
  }

  #owners({ contract }: Asker): ThreadClient {
    return new ThreadClient(this.#mesh, contract);
  }

  #stored(asker: Asker): KnownThreads {
    const { contract } = asker;
    const { name } = contract;
    return this.#stores.getOrInsertComputed(name, () => {
      const store = new ThreadStore(this.#session.entities.servicesOf(name), contract);
      return new KnownThreads(asker, store);
    });
  }
}

/** Builds the input of a conversation's `answer` command. Without an answer, the tool call is refused and the model is told why. */
function verdictOf(question: string, { state, answer, by, via }: Offer) {
  const approved = approvalIn(answer) ?? false;
  const given = (answer as { reason?: string } | undefined)?.reason;
  if (state === "answered") return { question, approved, reason: given, by, via };
  const reason = given ?? (approved ? undefined : UNANSWERED[state]);
  return { question, approved, reason, by, via, ended: state };
}
