import {
  MeshError,
  currentWork,
  escapeKey,
  outgoingTrace,
  toMeshError,
  token,
  watchId,
  type Duration,
  type Journal,
  type Work,
} from "@plexus/core";
import {
  appendDeadline,
  prepareAppend,
  type Append,
  type AppendOf,
  type AppendOptions,
  type Appended,
} from "./append.ts";
import { appendOnce } from "./append-once.ts";
import type { Context, TaskContext } from "../../runtime/handler-context.ts";
import { journalSource, type EventSource } from "./event-source.ts";
import { compactJournal, type CompactOptions, type Compacted } from "./compact.ts";
import { validateKey } from "../../base/key.ts";
import { type JournalSubscription, type Position, Follower } from "./follower.ts";
import type { FollowHandler } from "./followed-event.ts";
import type { JournalEvent, NewEvent } from "./record.ts";
import type { JournalContext } from "./context.ts";
import { KeyAccess } from "./key-access.ts";
import { MAX_BATCH, JournalWriter } from "./writer.ts";
import { NamedFollower } from "./named-follower.ts";
import { checkPlace, readRecords, lastSequence, sequenceAt, type Place } from "./record-reader.ts";
import { forgotten, unlessForgotten } from "../../runtime/personal-keys.ts";
import type { DeathCount } from "../../runtime/executor/held-item.ts";

/** Options of {@link JournalClient.read}. */
export interface ReadOptions {
  /** Reads only the events of this key. Default: all keys. */
  readonly key?: string;
  /** The first append to read. Default "all", which starts at the oldest. */
  readonly from?: "all" | Place;
  /** The last append to read, inclusive. Default: the newest append when the read starts. */
  readonly to?: Place;
  /** The maximum number of events to read. */
  readonly limit?: number;
  readonly signal?: AbortSignal;
}

/** Options of {@link JournalClient.follow}. */
export interface FollowOptions {
  /** Follows only the events of this key. Default: all keys. */
  readonly key?: string;
  /** Where to start. With a `name`, this applies only until a position is stored. Default "all". */
  readonly from?: "all" | "new" | Place;
  /** Makes the subscription durable: the broker stores its position, and one process at a time follows under this name. */
  readonly name?: string;
  /** How long `stop()` waits for a running handler before it cancels the handler. Default 30 s, and 5 min for a model call. */
  readonly drainTimeout?: Duration;
  /**
   * The handler works within the `usd`, `tokens` and `hops` of the request that caused the event. A follower skips no event, so one spent
   * budget then stops it until its dead letter is retried. Default false.
   */
  readonly inheritBudget?: boolean;
}

/** A client that appends to, reads, follows and compacts one journal. */
export interface JournalClient<J extends Journal = Journal> {
  /**
   * Atomically appends one or more events to a key, and resolves when the broker has stored them. Rejects with `CONFLICT` if the key's last
   * append is not the `expected` one, and with `NOT_CONNECTED` if nothing was stored. After `TIMEOUT` the events may be stored: retry with
   * the same `id`.
   */
  append(
    key: string,
    events: NewEvent<J> | readonly NewEvent<J>[],
    options?: AppendOptions,
  ): Promise<Appended>;
  /** Atomically appends to up to 1,000 keys, each of which may occur only once. Rejects like {@link append}. */
  appendAll(
    appends: readonly AppendOf<NewEvent<J>>[],
    options?: Pick<AppendOptions, "timeout" | "signal">,
  ): Promise<Appended[]>;
  /**
   * Yields, in order, the events that were stored when the read started. Skips the events of forgotten keys.
   * Throws `INCOMPATIBLE_EVENT`, or `FORGOTTEN` if `key` is forgotten.
   */
  read(options?: ReadOptions): AsyncIterable<JournalEvent<J>>;
  /**
   * Calls `handler` with each stored event from `from` on, one at a time, and then with new events as they arrive. A reconnection neither
   * skips nor repeats events. If the handler fails, it is retried with the same event until it succeeds,
   * and `context.effect` returns the results of its earlier attempts.
   */
  follow(
    handler: (event: JournalEvent<J>, context: Context & Pick<TaskContext, "effect">) => unknown,
    options?: FollowOptions,
  ): Promise<JournalSubscription>;
  /**
   * Purges the appends before `before`, except the last append of each key. Every stored projection and every named subscription must have
   * passed that point, and the projections' states are kept as snapshots for rebuilds. Rejects with `CONFLICT` if the journal has no stored
   * projection, or if a projection or subscription is behind.
   */
  compact(options: CompactOptions): Promise<Compacted>;
}

const MAX_NAME = 48; // limited because the name becomes part of a bucket key

/** {@link JournalClient}, with its types erased. */
export class OpenJournal implements JournalClient {
  readonly #context: JournalContext;
  readonly #journal: Journal;
  readonly #writer: JournalWriter;

  constructor(context: JournalContext, journal: Journal, writer: JournalWriter) {
    this.#context = context;
    this.#journal = journal;
    this.#writer = writer;
  }

  async append(
    key: string,
    events: NewEvent | readonly NewEvent[],
    { timeout, signal, ...rest }: AppendOptions = {},
  ): Promise<Appended> {
    const work = currentWork();
    const append = prepareAppend(
      this.#journal,
      this.#maxPayload,
      { key, events, ...rest },
      this.#origin(work),
    );
    const write = async ([one]: readonly Append[]) => [
      await this.#counted(
        1,
        this.#writer.append(one!, causes(work), appendDeadline(timeout), signal),
      ),
    ];
    const { services } = this.#context;
    const appending = appendOnce(work, services, this.#journal.name, [append], [rest.id], write);
    return (await this.#watchIds(work, [{ key, events, ...rest }], appending))[0]!;
  }

  async appendAll(
    appends: readonly AppendOf<NewEvent>[],
    { timeout, signal }: Pick<AppendOptions, "timeout" | "signal"> = {},
  ): Promise<Appended[]> {
    const { name } = this.#journal;
    const work = currentWork();
    const origin = this.#origin(work);
    const prepared = appends.map((one) =>
      prepareAppend(this.#journal, this.#maxPayload, one, origin),
    );
    const [first, ...others] = prepared;
    if (first === undefined) return [];
    if (prepared.length > MAX_BATCH) {
      const text = `Journal ${name}: the broker stores ${MAX_BATCH} appends together, not ${prepared.length}.`;
      throw new MeshError("INVALID_INPUT", text);
    }
    if (new Set(prepared.map((one) => one.token)).size < prepared.length) {
      const text = `Journal ${name}: give each key once, with all its events.`;
      throw new MeshError("INVALID_INPUT", text);
    }
    const ids = appends.map(({ id }) => id);
    const appending = appendOnce(
      work,
      this.#context.services,
      name,
      [first, ...others],
      ids,
      (all) =>
        this.#counted(
          prepared.length,
          this.#writer.appendAll(all, causes(work), appendDeadline(timeout), signal),
        ),
    );
    return this.#watchIds(work, appends, appending);
  }

  #watchIds<T>(
    work: Work,
    appends: readonly AppendOf<NewEvent>[],
    appending: Promise<T>,
  ): Promise<T> {
    const { log } = this.#context.services.runtime;
    const name = `append ${this.#journal.name}`;
    for (const { key, id, events } of appends)
      appending = watchId(work, log, { name, target: key, id, value: [events].flat() }, appending);
    return appending;
  }

  async *read(options: ReadOptions = {}): AsyncGenerator<JournalEvent, void, undefined> {
    const { key, from, to, limit = Infinity, signal } = options;
    checkPlace("from", from, "all");
    checkPlace("to", to);
    let left = limit;
    const patience = { unneeded: () => signal?.aborted === true };
    const source = this.#source(key);
    for await (const record of readRecords(this.#context.services, source, { from, to, signal })) {
      const read = source.events(record, patience);
      const events = read instanceof Promise ? await unlessForgotten(read) : read;
      if (events === undefined) {
        if (key === undefined) continue;
        throw forgotten();
      }
      const { key: own, id } = events.at(-1)!;
      this.#writer.seen.note(escapeKey(own), record.sequence, id);
      for (const event of events) {
        if (left-- <= 0) return;
        yield event;
      }
    }
  }

  async follow(handler: FollowHandler, options: FollowOptions = {}): Promise<JournalSubscription> {
    const { key, from = "all", name } = options;
    checkPlace("from", from, "all", "new");
    const { services } = this.#context;
    const source = this.#source(key);
    const begin = async (): Promise<Position> => {
      const first = await sequenceAt(services, source, from);
      return { sequence: first - 1, index: Number.MAX_SAFE_INTEGER };
    };
    const observed: FollowHandler = (event, context) => {
      this.#writer.seen.note(escapeKey(event.key), event.sequence, event.id);
      return handler(event, context);
    };
    const follow = async (
      after: Position,
      handled: (position: Position) => void,
      deaths?: DeathCount,
    ): Promise<Follower> => {
      const last = await lastSequence(services, source);
      const follower = new Follower(services, this.#journal, source, after, observed, handled, {
        ...options,
        deaths,
      });
      await follower.open(last);
      return follower;
    };
    if (name === undefined) return this.#context.keep(await follow(await begin(), () => undefined));
    const named = new NamedFollower({
      journals: this.#context,
      key: `f.j.${this.#journal.name}.${validateName(name)}`,
      beginning: begin,
      follow,
    });
    await named.open();
    return this.#context.keep(named);
  }

  compact(options: CompactOptions): Promise<Compacted> {
    return compactJournal(this.#context, this.#source(undefined), this.#journal.name, options);
  }

  /** Access to single records, for the LangGraph.js checkpointer. */
  get records(): KeyAccess {
    return new KeyAccess(this.#context.services, this.#journal);
  }

  async #counted<T>(appends: number, storing: Promise<T>): Promise<T> {
    const { appended } = this.#context.services.runtime.metrics;
    const journal = this.#journal.name;
    try {
      const result = await storing;
      appended.with({ journal, outcome: "ok" }).value += appends;
      return result;
    } catch (error) {
      appended.with({ journal, outcome: toMeshError(error).code }).value += appends;
      throw error;
    }
  }

  #origin(work: Work): Pick<Append, "lineage" | "trace"> {
    const lineage = this.#context.services.runtime.chains.appended(work, this.#journal.name);
    return { lineage, trace: outgoingTrace(work) };
  }

  get #maxPayload(): number {
    return this.#context.services.runtime.link.maxPayload;
  }

  #source(key: string | undefined): EventSource {
    const one = key === undefined ? undefined : escapeKey(validateKey(key));
    return journalSource(this.#context.services, this.#journal, one);
  }
}

/** Validates and returns the name of a subscription or projection. Throws `INVALID_CONTRACT`. */
export function validateName(name: string): string {
  token("Name", name);
  if (name.length <= MAX_NAME) return name;
  throw new MeshError("INVALID_CONTRACT", `The name ${name} has more than ${MAX_NAME} characters.`);
}

/** The default parents of a new event, besides the key's previous event: the id of the message being handled, if any. */
function causes({ request }: Work): string[] {
  return request ? [request.id] : [];
}
