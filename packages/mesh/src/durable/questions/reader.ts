import {
  DEFAULT_TENANT,
  MeshError,
  allowedUntil,
  isMeshError,
  mapConcurrently,
  quote,
} from "@plexus/core";
import { taskThread, type GraphMesh } from "@plexus/workflow/questions";
import type { Session } from "../../session.ts";
import { Askers, type Asker } from "./askers.ts";
import { invalid, obstacle } from "./checks.ts";
import { QUESTION_BUCKET, type Note, type Notes } from "./notes.ts";
import type { Question, QuestionFilter, QuestionList } from "./question.ts";
import { RECENT, markOf, type Thread, type ThreadScope } from "./known-threads.ts";
import { Runs, type Located } from "./runs.ts";
import { TaskTenants } from "./task-tenants.ts";
import { closedOf, tenantOf, viewOf, type Sources } from "./view.ts";
import { isFinal } from "../threads/record.ts";

/** Turns stored questions into the form that callers get. */
export type Show = (stored: readonly Sources[]) => Promise<Question[]>;

const AT_ONCE = 32;
/** Errors that affect only one graph or thread, and so must not fail the whole list. */
const LOCAL_FAULTS = [
  "UNAUTHORIZED",
  "UNTRUSTED",
  "INVALID_CONTRACT",
  "GRAPH_CHANGED",
  "BAD_MESSAGE",
  "KEY_MISSING",
  "LIMIT_EXCEEDED",
] as const;

/** Finds the questions of workflows, conversations and programs. */
export class QuestionReader {
  readonly notes: Notes;
  readonly askers: Askers;
  readonly runs: Runs;
  readonly #session: Session;
  readonly #tenants: TaskTenants;

  constructor(session: Session, mesh: GraphMesh) {
    this.#session = session;
    this.notes = session.questionNotes;
    this.#tenants = new TaskTenants(session);
    this.askers = new Askers(session);
    this.runs = new Runs(session, mesh, this.#tenants);
  }

  /** False if this process's role may read only the questions of its graphs, and not the inbox's own bucket. */
  get hasNotes(): boolean {
    return this.mayRead(`bucket:${QUESTION_BUCKET}`);
  }

  /** The names of the assistants whose questions this process may read. */
  async assistants(): Promise<string[]> {
    return (await this.askers.all())
      .filter(
        ({ kind, contract }) => kind === "assistant" && this.mayRead(`agent:${contract.name}`),
      )
      .map(({ name }) => name);
  }

  sources(id: string, run?: Located): Sources {
    return { run, note: this.notes.of(id), rules: this.notes.rules };
  }

  /** Collects the stored data of a program's question. */
  async ofProgram(note: Note): Promise<Sources> {
    const tenant = note.tenant ?? (await this.#tenants.of(note.asked?.task));
    return { note, rules: this.notes.rules, tenant };
  }

  /** Reads a question's current data from the broker. Rejects with `NO_QUESTION`. */
  async find(id: string, signal?: AbortSignal): Promise<Sources> {
    const unread = new Set<string>();
    if (typeof id === "string" && /^[0-9a-f]{16}$/.test(id)) {
      await this.#refresh(unread, () => this.notes.refreshOne(id));
      const note = this.notes.of(id);
      if (note?.asked) return this.ofProgram(note);
      const mark = markOf(id);
      // The cheapest search comes first.
      const scopes = [...(note?.record ? [{ holding: note }] : []), {}, { holding: { id } }];
      for (const scope of scopes)
        for (const thread of await this.threads({ signal }, unread, scope)) {
          const run = thread.mark === mark && (await this.runs.find(thread, id));
          if (run) return this.sources(id, run);
        }
    }
    throw new MeshError(
      "NO_QUESTION",
      [
        `There is no question ${quote(id)} in ${unread.size > 0 ? "what this process can read of " : ""}the inbox.`,
        ...unread,
      ].join(" "),
    );
  }

  /** Lists one page of questions. Reads threads newest first, and stops when the page is full. */
  async list(filter: QuestionFilter, show: Show): Promise<QuestionList> {
    const { state = "open", limit = 100, cursor = "~", signal } = filter;
    checkFilter(state, limit, cursor);
    const unread = new Set<string>();
    const part: { reading?: true } = {};
    const onPreview = filter.preview && cursor === "~" ? () => (part.reading = true) : undefined;
    const { shards } = filter;
    await this.#refresh(unread, shards && (() => this.notes.refreshShards(shards)));
    const noted = state === "open" ? undefined : this.notes.all.filter(({ asked }) => !asked);
    const all = await this.threads(filter, unread, { onPreview, closed: noted });
    const threads = this.#promising(all, state, part.reading ? 0 : RECENT);
    const found: { order: string; sources: Sources }[] = [];
    const consider = (id: string, askedAt: number, sources: Sources, latest = Infinity): void => {
      const closed = closedOf(sources);
      // Cap the question's time at its thread's last write: a host's clock may be ahead of the broker's, by which threads are sorted.
      const order = orderOf(Math.min(closed?.at ?? askedAt, latest), id);
      if (order < cursor && state !== (closed ? "open" : "closed") && matches(sources, filter))
        found.push({ order, sources });
    };
    const notes = this.notes.all.filter(
      ({ asked, closed }) => asked && !(closed && state === "open"),
    );
    await mapConcurrently(notes, AT_ONCE, async (note) =>
      consider(note.id, note.asked!.askedAt, await this.ofProgram(note)),
    );
    for (
      let at = 0, size = Math.min(limit + 1, AT_ONCE);
      at < threads.length;
      at += size, size = AT_ONCE
    ) {
      signal?.throwIfAborted();
      const best = orderOf(threads[at]!.at, "~");
      if (found.length > limit && found.filter(({ order }) => order > best).length > limit) break;
      await Promise.all(
        threads.slice(at, at + size).map(async (thread) => {
          const runs = await this.runs
            .recall(thread, state !== "open")
            .catch(passOver(unread, thread.asker.name));
          for (const run of runs)
            consider(run.id, run.askedAt, this.sources(run.id, run), thread.at);
        }),
      );
    }
    const page = found.toSorted((a, b) => (a.order < b.order ? 1 : -1)).slice(0, limit);
    return {
      questions: await show(page.map(({ sources }) => sources)),
      ...part,
      ...(found.length > limit && !part.reading && { next: page.at(-1)!.order }),
      ...(unread.size > 0 && { unread: [...unread].slice(0, 10) }),
    };
  }

  /** Returns the matching threads of the graphs and assistants that this process may read. */
  async threads(
    { graph, from, thread, task, signal }: QuestionFilter,
    unread = new Set<string>(),
    scope: ThreadScope = {},
  ): Promise<Thread[]> {
    const askers = await this.askers.all().catch(passOver(unread, "workflows"));
    const only = thread ?? (task && taskThread(task));
    // A `thread` filter matches a conversation only if `from` also names the assistant.
    const hasAssistants = (graph ?? (from === undefined ? only : task)) === undefined;
    const lists = askers
      .filter(({ kind }) => kind === "graph" || hasAssistants)
      .filter(({ name }) => isAmong(name, graph) && isAmong(name, from))
      .map((asker) => this.threadsOf(asker, unread, { ...scope, only, signal }));
    return ([] as Thread[]).concat(...(await Promise.all(lists))); // flat() is slow for large arrays
  }

  /** Returns one graph's or assistant's threads. If they cannot be read, returns none and adds the reason to `unread`. */
  async threadsOf(asker: Asker, unread: Set<string>, scope: ThreadScope): Promise<Thread[]> {
    const { kind, name, contract } = asker;
    if (this.mayRead(`agent:${contract.name}`))
      return this.runs.threads(asker, scope).catch(passOver(unread, name));
    const entry = kind === "graph" ? name : `{ assistant: "${name}" }`;
    unread.add(`The questions of ${name} need runs: [${entry}] in this role.`);
    return [];
  }

  #promising(threads: readonly Thread[], state: string, recent: number): Thread[] {
    if (state === "open") return threads.filter(asks).toSorted(newestFirst);
    const noted = new Set(this.notes.all.map(({ id }) => markOf(id)));
    return threads
      .toSorted(newestFirst)
      .filter(
        (one, rank) =>
          one.lacks !== "any" &&
          (rank < recent || noted.has(one.mark) || (state === "all" && asks(one))),
      );
  }

  async #refresh(unread: Set<string>, read = () => this.notes.refresh()): Promise<void> {
    if (this.hasNotes) await read().catch(passOver(unread, "programs"));
    else
      unread.add(
        'Claims, and the questions of programs, need operates: ["questions"] in this role.',
      );
  }

  mayRead(scope: string): boolean {
    const { trust } = this.#session;
    return (
      !trust || allowedUntil(trust.directory, trust.principal.role, scope, "read") > Date.now()
    );
  }
}

const asks = (one: Thread): boolean => !isFinal(one.state) && !one.lacks;
const newestFirst = (a: Thread, b: Thread): number => b.at - a.at;
const orderOf = (at: number, id: string): string =>
  `${String(Math.floor(at)).padStart(14, "0")}-${id}`;

function isAmong(name: string | undefined, wanted: QuestionFilter["from"]): boolean {
  return wanted === undefined || [wanted].flat().includes(name!);
}

function matches(sources: Sources, filter: QuestionFilter): boolean {
  if (!isAmong(tenantOf(sources) ?? DEFAULT_TENANT, filter.tenant)) return false;
  const asked: Partial<Question> | undefined = sources.note?.asked; // programs' questions only: threads were filtered earlier
  const fields = ["from", "graph", "thread", "task"] as const;
  if (asked && !fields.every((one) => isAmong(asked[one], filter[one]))) return false;
  return filter.for === undefined || !obstacle(viewOf(sources), filter.for);
}

function passOver(unread: Set<string>, whose: string): (error: unknown) => never[] {
  return (error) => {
    if (!LOCAL_FAULTS.some((code) => isMeshError(error, code))) throw error;
    unread.add(`Questions of ${whose} may be missing: ${(error as Error).message}`);
    return [];
  };
}

function checkFilter(state: string, limit: number, cursor: string): void {
  if (!["open", "closed", "all"].includes(state))
    throw invalid(`state is open, closed or all, not ${quote(state)}.`);
  if (!Number.isInteger(limit) || limit < 1)
    throw invalid(`limit is a whole number from 1, not ${quote(limit)}.`);
  if (!/^(~|\d{14}-\w{16})$/.test(cursor))
    throw invalid(`cursor is the "next" of a page, not ${quote(cursor)}.`);
}
