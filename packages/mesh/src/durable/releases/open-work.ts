import {
  decodeCopy,
  isMeshError,
  toMeshError,
  validate,
  type Agent,
  type Envelope,
} from "@plexus/core";
import { isEncrypted, type PersonalKey } from "../../base/personal-key.ts";
import { explain } from "../../base/schema-issues.ts";
import { isExpiryMarker } from "../../messaging/topics/read-stored.ts";
import type { TopicServices } from "../../messaging/topics/services.ts";
import { keyOf } from "../../runtime/encrypted-task.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import type { JetStream } from "../../transport/jetstream/jetstream.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { addressOf, isLargeLane } from "../../transport/tasks/task-lane.ts";
import { EventReader, type ReadEvent } from "../listeners/event-reader.ts";
import { PositionLog } from "../listeners/position-log.ts";
import { isSelected, type Position } from "../listeners/position.ts";
import {
  listenerNamed,
  positionSubject,
  type ListenerSubscription,
} from "../listeners/subscription.ts";
import { formerLog } from "../listeners/succession.ts";
import { contentOf, inputOwner } from "../tasks/large-values.ts";
import { UNREADABLE, eventOf } from "../tasks/message.ts";
import type { TaskServices } from "../tasks/services.ts";
import { hasGroup, readTaskInput } from "../tasks/workers/schema-matcher.ts";

/** A version of an agent's contract, and the streams that hold the agent's open work. */
export interface Release {
  readonly contract: Agent;
  readonly tasks: TaskServices;
  readonly session: { readonly topics: { readonly services: TopicServices } };
}

/** A queued task whose input the contract accepts. */
export interface FittingTask {
  readonly message: StoredMessage;
  readonly envelope: Envelope;
  readonly key: PersonalKey | undefined;
  /** The handler's argument. */
  readonly input: unknown;
}

type Reading =
  /** An event has no task while it waits in its topic. */
  | { readonly is: "fitting"; readonly capability: string; readonly task?: FittingTask }
  | { readonly is: "refused" | "unreadable"; readonly why: string }
  /** No capability of the contract takes the task. */
  | { readonly is: "left" };

/** A task or an event that has not ended. It waits in the `queue` named `agent.capability`. */
export type OpenWork = Reading & { readonly queue: string; readonly id: string };

interface Bounds {
  /** The most that is read of each agent's tasks, and of each listener's events. */
  readonly limit: number;
  /** Reads only the work of this capability. */
  readonly only?: string | undefined;
  /** The size after which no more is read. It also leaves out the tasks with large inputs. */
  readonly bytes?: number;
}

const PAGE = 64;

/** The listeners of a contract. */
function listenersOf({ contract, tasks, session }: Release): ListenerSubscription[] {
  return Object.entries(contract.capabilities).flatMap(([capability, { on }]) => {
    const name = `${contract.name}.${capability}`;
    return on ? { contract, capability, name, on, tasks, topics: session.topics.services } : [];
  });
}

/** The position with which a listener would continue: its own, or that of the one it replaces. */
async function positionFor(listener: ListenerSubscription): Promise<Position | undefined> {
  const { tasks, contract, capability, name, on } = listener;
  const log = new PositionLog(
    tasks,
    positionSubject(tasks, contract.name, capability, on.topic.name),
  );
  const own = await noneWithoutStream(log.read());
  const other = formerLog(listener);
  const former = other && (await noneWithoutStream(other.read()));
  const isRolledBack = own?.progress.renamedFrom === on.replaces && other?.copyOf !== name;
  const position = isRolledBack ? (former ?? own) : (own ?? former);
  for (const change of position?.skipping() ?? []) position?.apply(change);
  return position;
}

/** The sequences of the events that wait in the topic behind their keys, in order. */
function waitingIn({ keys }: Position): number[] {
  const waiting = [...keys.values()].flatMap(({ events, task }) => events.slice(task ? 1 : 0));
  return waiting.toSorted((a, b) => a - b);
}

/** Reads an agent's open tasks and events, and parses each input as a host of the contract would. */
export class OpenWorkReader {
  /** The number of tasks and events that the bounds have left out. */
  skipped = 0;
  readonly #release: Release;
  readonly #bounds: Bounds;
  /** All listeners of the contract, and those whose events are read. */
  readonly #heirs: ListenerSubscription[];
  readonly #listeners: ListenerSubscription[];
  /** The tasks and events read so far. A retry stores its task again, and an event becomes a task. */
  readonly #seen = new Set<string>();
  #bytesLeft: number;

  constructor(release: Release, bounds: Bounds) {
    this.#release = release;
    this.#bounds = bounds;
    this.#bytesLeft = bounds.bytes ?? Infinity;
    this.#heirs = listenersOf(release);
    this.#listeners = this.#heirs.filter(({ capability }) => this.#isChosen(capability));
  }

  /** Reads the positions before the tasks, so that it misses no event that becomes a task meanwhile. */
  async *read(): AsyncGenerator<OpenWork, void> {
    const { contract } = this.#release;
    const positions = await Promise.all(this.#listeners.map(positionFor));
    const formers = this.#listeners.flatMap(({ on }) => listenerNamed(on.replaces)?.agent ?? []);
    for (const agent of new Set([contract.name, ...formers])) yield* this.#tasks(agent);
    for (const [at, listener] of this.#listeners.entries()) {
      const position = positions[at];
      if (position) yield* this.#events(listener, position);
    }
  }

  async *#tasks(agent: string): AsyncGenerator<OpenWork> {
    const { contract, tasks } = this.#release;
    const { only, limit } = this.#bounds;
    const isOwnAgent = agent === contract.name;
    const isNarrowed = only !== undefined && isOwnAgent;
    // A listener that replaces another also takes tasks from that one's queue.
    const isOneQueue = isNarrowed && !this.#listeners[0]?.on.replaces;
    const subject = tasks.runtime.subjects.task(agent, isOneQueue ? only : "*", "*", "*", "*");
    const source = { js: tasks.js, stream: tasks.store.tasks, subject, isPaged: true };
    for await (const message of this.#scan(source, 0, limit)) {
      const { capability, priority, id } = addressOf(message.subject);
      const queue = `${agent}.${capability}`;
      const event = eventOf(message);
      const heir = event && this.#heirs.find(({ on }) => on.replaces === queue);
      const isOwn = isOwnAgent && contract.capabilities[capability]?.durable;
      const taker = isOwn ? capability : heir?.capability;
      const isChosen = taker === undefined ? !isNarrowed : this.#isChosen(taker);
      if (!isChosen || this.#seen.has(id)) continue;
      this.#seen.add(id);
      if (event) this.#seen.add(`${taker} ${event.sequence}`);
      if (taker === undefined) yield { is: "left", queue, id };
      else if (this.#bounds.bytes && isLargeLane(laneOf(message, priority))) this.skipped++;
      else yield { ...(await this.#readTask(taker, message).catch(unreadable)), queue, id };
    }
  }

  #isChosen(capability: string): boolean {
    const { only } = this.#bounds;
    return only === undefined || only === capability;
  }

  async #readTask(capability: string, message: StoredMessage): Promise<Reading> {
    const { contract, tasks } = this.#release;
    const problem = message.header(UNREADABLE);
    if (problem) return { is: "refused", why: problem };
    const envelope = readEnvelope(message.data);
    const { id, payload, contentType } = envelope;
    const { personalKeys } = tasks.runtime;
    const key = isEncrypted(payload)
      ? await keyOf(personalKeys, contract.name, payload)
      : undefined;
    const value = decodeCopy(await contentOf(tasks, contract.name, inputOwner(id), payload));
    const served = { capability: contract.capabilities[capability]! };
    const isGroup = hasGroup(served, message, value);
    const reading = readTaskInput(
      { served, delivered: message, input: value, isGroup },
      contentType,
    );
    if (reading.is === "refused") return { is: "refused", why: reading.error.message };
    const [input, ...others] =
      reading.is === "ungathered" ? (reading.input as []) : [reading.input];
    if (others.length > 0) return { is: "refused", why: "It is a group, and gather is gone." };
    return { is: "fitting", capability, task: { message, envelope, key, input } };
  }

  async *#events(listener: ListenerSubscription, position: Position): AsyncGenerator<OpenWork> {
    const { topics, on, name, capability } = listener;
    const { stream, subject } = topics.store.source(on.topic, on.where);
    if (stream !== position.progress.stream) return;
    const reader = new EventReader(listener);
    const judge = (event: ReadEvent): OpenWork[] => {
      const { sequence } = event.message;
      if (this.#seen.has(`${capability} ${sequence}`)) return [];
      return [{ ...readEvent(listener, event), queue: name, id: `event ${sequence}` }];
    };
    const waiting = waitingIn(position);
    const chosen = waiting.slice(0, this.#bounds.limit);
    let at = 0;
    while (at < chosen.length && this.#bytesLeft > 0) {
      const some = chosen.slice(at, at + reader.fetchesAtOnce);
      at += some.length;
      for (const found of await Promise.all(some.map((one) => reader.fetch(one)))) {
        if (typeof found === "number") continue;
        this.#bytesLeft -= found.message.data.length;
        yield* judge(found);
      }
    }
    this.skipped += waiting.length - at;
    // The dispatcher has not read the rest, so this contract's `where` selects it.
    const progress = { ...position.progress, filters: [] };
    const source = { js: topics.js, stream, subject, isPaged: on.topic.stream === undefined };
    const left = this.#bounds.limit - chosen.length;
    for await (const message of this.#scan(source, position.passed, left))
      if (isSelected(progress, message) && !isExpiryMarker(message))
        yield* judge(reader.decode(message));
  }

  /**
   * Yields the messages after a sequence. A busy stream has no end, so it stops at today's, and
   * then once more at the new end, where it finds the tasks that were queued again meanwhile.
   * @param source `isPaged` is false for a stream that others own, which may allow no batches
   */
  async *#scan(
    source: { js: JetStream; stream: string; subject: string; isPaged: boolean },
    after: number,
    limit: number,
  ): AsyncGenerator<StoredMessage> {
    const { js, stream, subject, isPaged } = source;
    let [read, left] = [after, limit];
    for (let pass = 0; pass < 2; pass++) {
      const end = (await noneWithoutStream(js.last(stream, subject)))?.sequence ?? 0;
      if (end <= read) return;
      while (read < end) {
        if (left === 0 || this.#bytesLeft <= 0) {
          this.skipped += isPaged ? await js.count(stream, subject, read + 1) : end - read;
          return;
        }
        const page = isPaged
          ? await js.page(stream, subject, read + 1, Math.min(PAGE, left))
          : [await js.next(stream, subject, read + 1)].filter((one) => one !== undefined);
        read = page.at(-1)?.sequence ?? end;
        left -= page.length;
        for (const { data } of page) this.#bytesLeft -= data.length;
        yield* page;
      }
    }
  }
}

/** The priority token under which a delayed task will be due. */
function laneOf(task: StoredMessage, priority: string): string {
  const target = task.header("Nats-Schedule-Target");
  return target ? addressOf(target).priority : priority;
}

function readEvent({ on, capability }: ListenerSubscription, event: ReadEvent): Reading {
  if (event.problem) return { is: "refused", why: event.problem };
  try {
    const parsed = validate(on.topic.schema, event.value);
    return parsed.success
      ? { is: "fitting", capability }
      : { is: "refused", why: explain(parsed.error) };
  } catch (error) {
    return { is: "refused", why: toMeshError(error).message };
  }
}

/** An error that is not Plexus's comes from a refinement or a transform of the schema. */
function unreadable(error: unknown): Reading {
  return { is: isMeshError(error) ? "unreadable" : "refused", why: toMeshError(error).message };
}

/**
 * True if a task that the contract does not take will have no host once the old hosts have gone.
 * An agent that has only handed a listener over keeps its hosts, and its other capabilities.
 */
export function isAbandoned({ contract, tasks }: Release, queue: string): boolean {
  const [agent = "", capability = ""] = queue.split(".");
  const hasMoved = agent !== contract.name && Object.hasOwn(contract.capabilities, capability);
  return hasMoved || tasks.runtime.directory.candidates(agent, capability).length === 0;
}
