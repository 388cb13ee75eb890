import {
  KINDS,
  MeshError,
  RECORDS,
  isMeshError,
  decodePayload,
  fromWireError,
  toMeshError,
  type EffectRecord,
  type WorkOutcome,
} from "@plexus/core";
import { ListenerControl } from "../api/listeners.ts";
import { isEventTask } from "../base/event-task-id.ts";
import { EventReader, type ReadEvent } from "../durable/listeners/event-reader.ts";
import { taskIdOf } from "../durable/listeners/event-tasks.ts";
import { isSelected, type Progress } from "../durable/listeners/position.ts";
import type { ListenerSubscription } from "../durable/listeners/subscription.ts";
import { contentOf, resultOwner } from "../durable/tasks/large-values.ts";
import { QUEUED, eventOf, readResult } from "../durable/tasks/message.ts";
import { EffectRecords } from "../durable/records/effect-records.ts";
import { unpacked } from "../durable/tasks/workers/task-outbox.ts";
import type { HandledEvent } from "../messaging/calls/listener-context.ts";
import { isExpiryMarker } from "../messaging/topics/read-stored.ts";
import type { Session } from "../session.ts";
import type { StoredMessage } from "../transport/jetstream/stored-message.ts";
import { ageMsOf } from "../transport/streams/stream-age.ts";

/** Chooses events. A gathered group is chosen by its oldest event. */
export interface EventChoice {
  readonly since?: Date | number | undefined;
  readonly until?: Date | number | undefined;
  matches(event: { readonly key: string | undefined; readonly sequence: number }): boolean;
}

/** A listener's finished task, with all that is stored of it. Times are ms since the epoch. */
export interface PastTask {
  readonly is: "ready";
  readonly id: string;
  readonly event: HandledEvent;
  readonly events: readonly ReadEvent[];
  readonly records: readonly EffectRecord[];
  readonly outcome: WorkOutcome;
  readonly attempt: number;
  readonly startedAt: number;
  readonly endedAt: number;
}

interface Skipped {
  readonly is: "skipped";
  readonly why: string;
  /** True if the listener may have handled the event, so that a verdict without it is incomplete. */
  readonly missed: boolean;
}

/** An event with the task that begins with it, and the events of that task that are read so far. */
interface Found {
  readonly events: [ReadEvent, ...ReadEvent[]];
  readonly result?: StoredMessage;
  readonly event?: HandledEvent | undefined;
}

const PAGE = 64;
const LOADS_AT_ONCE = 16;
const EXPIRED = `the records have expired. To keep them longer, connect with tasks: { results: "7d" }`;
const NO_RESULT =
  "no result is stored: the event has not ended, was left out, or belongs to a group that began earlier";
const NOT_LOGGED = "the handler did not start, or ran under an earlier release";

const skipped = (why: string, missed = true): Skipped => ({ is: "skipped", why, missed });

/** Reads a topic's events, one page at a time, and finds the tasks that have handled them. */
export class PastTasks {
  readonly #subscription: ListenerSubscription;
  readonly #progress: Progress;
  readonly #keptMs: number;

  static async open(session: Session, subscription: ListenerSubscription): Promise<PastTasks> {
    const { on, name, tasks } = subscription;
    const { position } = await new ListenerControl(session).read(on.topic.name, name);
    const keptMs = ageMsOf(await tasks.js.info(tasks.store.results)) || Infinity;
    return new PastTasks(subscription, position.progress, keptMs);
  }

  private constructor(subscription: ListenerSubscription, progress: Progress, keptMs: number) {
    this.#subscription = subscription;
    this.#progress = progress;
    this.#keptMs = keptMs;
  }

  /** The time before which the records of tasks have expired. Undefined if they never do. */
  get recordsSince(): Date | undefined {
    return this.#keptMs === Infinity ? undefined : new Date(Date.now() - this.#keptMs);
  }

  async *read(choice: EventChoice, signal: AbortSignal): AsyncGenerator<PastTask | Skipped, void> {
    const until = Number(choice.until ?? Infinity);
    const isChosen = ({ events: [{ key, message }] }: Found) =>
      choice.matches({ key, sequence: message.sequence });
    /** The groups that lack events, by the id of their next one. */
    const open = new Map<string, Found>();
    const loading: Found[] = [];
    const loaded = () => Promise.all(loading.splice(0).map((one) => this.#load(one)));
    for await (const found of this.#events(new Date(choice.since ?? 0))) {
      signal.throwIfAborted();
      const [read] = found.events;
      const isLate = read.message.storedAt >= until;
      if (isLate && open.size === 0) break;
      const group = open.get(read.id);
      if (isLate && !group) continue;
      open.delete(read.id);
      group?.events.push(read);
      const task = group ?? found;
      const next = task.event?.ids?.[task.events.length];
      if (next !== undefined) open.set(next, task);
      else if (isChosen(task)) loading.push(task);
      if (loading.length === LOADS_AT_ONCE) yield* await loaded();
    }
    yield* await loaded();
    for (const group of open.values())
      if (isChosen(group)) yield skipped("the topic has deleted events of the group");
  }

  /** Ends at the event that is the last when it starts, because a busy topic has no end. */
  async *#events(since: Date): AsyncGenerator<Found, void> {
    const { topics, on } = this.#subscription;
    const { js } = topics;
    const { stream, subject } = this.#progress;
    const reader = new EventReader(this.#subscription);
    const last = (await js.last(stream, subject))?.sequence ?? 0;
    let next = await js.since(stream, subject, since);
    while (next && next.sequence <= last) {
      // A stream that others own may allow no batches.
      const more = on.topic.stream ? [] : await js.batch(stream, subject, next.sequence + 1, PAGE);
      const page = [next, ...more].filter(
        (one) => one.sequence <= last && isSelected(this.#progress, one) && !isExpiryMarker(one),
      );
      yield* await Promise.all(page.map((one) => this.#find(reader.decode(one))));
      next = await js.next(stream, subject, (more.at(-1) ?? next).sequence + 1);
    }
  }

  /** A task's id depends on the listener's name and epoch, so this tries the earlier ones too. */
  async #find(read: ReadEvent): Promise<Found> {
    const { name, tasks } = this.#subscription;
    const { epoch, rewound = [], renamedFrom = name } = this.#progress;
    const { sequence, storedAt } = read.message;
    for (const one of [epoch, ...rewound.map(([former]) => former).toReversed()]) {
      for (const listener of new Set([name, renamedFrom])) {
        const result = await tasks.store.result(taskIdOf(listener, one, sequence, storedAt));
        if (result) return { events: [read], result, event: eventOf(result) };
      }
    }
    return { events: [read] };
  }

  async #load({ events, result, event }: Found): Promise<PastTask | Skipped> {
    const { tasks, contract } = this.#subscription;
    const { storedAt } = events[0].message;
    if (!result) return this.#hasExpired(storedAt) ? skipped(EXPIRED) : skipped(NO_RESULT, false);
    const queuedAt = Number(result.header(QUEUED));
    const ended = readResult(result);
    if (!queuedAt || !event) return skipped(NOT_LOGGED, ended.kind !== KINDS.error);
    const { id, seq: attempt } = ended;
    const stored = await EffectRecords.ofTask(tasks, id).catch((cause: unknown) => {
      if (!isMeshError(cause, "UNAUTHORIZED")) throw cause;
      const text = `A replay needs ${contract.name} in this role's reads and its topic in subscribes. Then run plexus auth push.`;
      throw new MeshError("UNAUTHORIZED", text, { cause });
    });
    if (stored.some(({ name }) => name === RECORDS.inParts))
      return skipped("the group was retried in smaller parts");
    // Effects expire before their result. The retry of a dead letter uses those of the first task.
    const startedAt = ended.parents?.some(isEventTask) ? storedAt : queuedAt;
    if (this.#hasExpired(startedAt)) return skipped(EXPIRED);
    try {
      const value = decodePayload(
        await contentOf(tasks, contract.name, resultOwner(id), ended.payload),
      );
      const outcome = ended.kind === KINDS.error ? { error: fromWireError(value) } : { value };
      const records = stored.map((one) => unpacked(one, events[0].envelope?.payload));
      const endedAt = result.storedAt;
      return {
        is: "ready",
        id,
        ...withoutStopped(event, events),
        records,
        outcome,
        attempt,
        startedAt,
        endedAt,
      };
    } catch (error) {
      return skipped(`the result cannot be read: ${toMeshError(error).message}`);
    }
  }

  #hasExpired(at: number): boolean {
    return Date.now() - at > this.#keptMs;
  }
}

/** A group as its handler has got it, without the events of stopped cascades. */
function withoutStopped({ stopped, ...event }: HandledEvent, all: readonly ReadEvent[]) {
  if (stopped === undefined) return { event, events: all };
  const events = all.filter((_, at) => !stopped.includes(at));
  const ids = events.map(({ id }) => id);
  return { event: { ...event, id: ids[0] ?? event.id, ids }, events };
}
