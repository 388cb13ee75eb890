import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { KINDS, MeshError, createSubjects, encodePayload, isMeshError } from "@plexus/core";
import { dispatcherOf } from "../../../packages/mesh/src/base/event-task-id.ts";
import { successorId } from "../../../packages/mesh/src/durable/dead-letters/dead-letter.ts";
import type { ListenerSubscription } from "../../../packages/mesh/src/durable/listeners/subscription.ts";
import type { News } from "../../../packages/mesh/src/durable/listeners/task-protocol.ts";
import { SET_ASIDE, wrapResult } from "../../../packages/mesh/src/durable/tasks/message.ts";
import { envelopeBytes } from "../../../packages/mesh/src/runtime/stored-envelope.ts";
import type { StoredMessage } from "../../../packages/mesh/src/transport/jetstream/stored-message.ts";
import { AWAITS_TURN } from "../../../packages/mesh/src/transport/tasks/task-lane.ts";
import { TaskStore } from "../../../packages/mesh/src/transport/tasks/task-store.ts";
import type { Letter, Message, Queue } from "./queue.ts";

const subjects = createSubjects("sim");
const [AGENT, CAPABILITY] = ["desk", "sort"];
const PRIORITIES = { due: "normal", later: "retry", aside: AWAITS_TURN };
const NOTHING = new Uint8Array(0);

/** The kind, name and value of a host's message for each piece of news. */
const MESSAGES = {
  succeeded: [KINDS.response, "", null],
  failed: [KINDS.error, "", { code: "AGENT_FAILED", message: "" }],
  "set-aside": [KINDS.event, SET_ASIDE, null],
  asks: [KINDS.control, "retried", { error: { code: "INPUT_REQUIRED" } }],
  continues: [KINDS.control, "retried", { error: { code: "TIMEOUT" } }],
  started: [KINDS.control, "started", null],
} as const;

/** A request on its way. The schedule decides when it is served, and when its answer arrives. */
export interface Request {
  /** The verb and the subject, such as `last sim.done.<id>`. */
  readonly name: string;
  /** Carries the request out, unless that has happened. Its answer is then on the way back. */
  serve(): void;
  /** Serves the request, and lets the dispatcher act on the answer. */
  answer(): Promise<void>;
  fail(error?: MeshError): Promise<void>;
}

/** A queued message, with the simulation's own record of it. */
export type Queued = StoredMessage & { readonly message: Message };

/**
 * One dispatcher's connection to the simulated queue. It stands in for single requests to
 * JetStream, so that the product's code above them makes each of its reads in its own order.
 */
export class Broker {
  readonly requests = new Set<Request>();
  readonly subscription: ListenerSubscription;
  /** If set, a deposed leader answers from this older state. Only a consistent read avoids it. */
  stale: Queue | undefined;
  /** The results that are stored as bytes that no release can decode. */
  readonly garbled = new Set<string>();
  /** The errors that the dispatcher has logged. */
  readonly logged: unknown[] = [];
  /** Called when the broker serves a list of the queue. */
  onList: (() => void) | undefined;
  readonly #queue: Queue;
  readonly #handlers = new Map<string, (data: Uint8Array, subject: string) => void>();

  constructor(queue: Queue, waitsForLetters: boolean) {
    this.#queue = queue;
    const link = this.#link();
    const js = this.#js();
    const store = new TaskStore(link as never, js as never, subjects, undefined as never);
    store.certainly = (_, subject) =>
      this.request(`certainly ${subject}`, () => this.#last(queue, subject));
    const note = ({ err }: { err: unknown }) => this.logged.push(err);
    const runtime = { link, subjects, log: { debug: note, warn: note } };
    this.subscription = {
      contract: { name: AGENT },
      capability: CAPABILITY,
      name: `${AGENT}.${CAPABILITY}`,
      on: { afterDeadLetter: waitsForLetters ? "wait" : "continue" },
      tasks: { js, store, runtime },
      topics: { runtime },
    } as unknown as ListenerSubscription;
  }

  get isSubscribed(): boolean {
    return this.#handlers.size > 0;
  }

  request<T>(name: string, perform: () => T): Promise<T> {
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    let served: { value: T } | undefined;
    const end = async (settle: () => void) => {
      this.requests.delete(request);
      settle();
      await setImmediate();
      // The dispatcher catches every error, so a request that is not simulated would go unnoticed.
      for (const error of this.logged) assert.ok(isMeshError(error), error as Error);
    };
    const serve = () => (served ??= { value: perform() }).value;
    const request: Request = {
      name,
      serve,
      answer: () => end(() => resolve(serve())),
      fail: (error) => end(() => reject(error ?? new MeshError("TIMEOUT", "No answer."))),
    };
    this.requests.add(request);
    return promise;
  }

  /** Delivers a host's notification. @param isLarge true for a result that is in a blob */
  notify(id: string, news: News | "started", isLarge = false): void {
    const subject = subjects.taskEvents(dispatcherOf(AGENT, CAPABILITY));
    this.#handlers.get(subject)!(bytesOf(id, news, isLarge), subject);
  }

  /** Delivers the broker's refusal of a second result. */
  refuseResult(id: string): void {
    const dispatcher = dispatcherOf(AGENT, CAPABILITY);
    const of = (task: string) => subjects.recorded(dispatcher, "*", task, "*");
    this.#handlers.get(of("*"))!(Buffer.from('{"error":{}}'), of(id));
  }

  #link() {
    return {
      clustered: true,
      refusals: {
        renewals: new Set(),
        listen: () => () => undefined,
        trying: (_: unknown, request: () => unknown) => request(),
        settled: () => undefined,
      },
      subscribe: (subject: string, handler: (data: Uint8Array, subject: string) => void) => {
        this.#handlers.set(subject, handler);
        return { unsubscribe: () => this.#handlers.delete(subject) };
      },
    };
  }

  #js() {
    const last = (subject: string) => this.#last(this.stale ?? this.#queue, subject);
    return {
      last: (_: string, subject: string) => this.request(`last ${subject}`, () => last(subject)),
      lastOf: (_: string, all: string[]) =>
        this.request(`batch of ${all.length}`, () => all.flatMap((one) => last(one) ?? [])),
      subjects: (_: string, filter: string) =>
        this.request(`list ${filter}`, () => this.#list(this.stale ?? this.#queue, filter)),
      purge: (_: string, filter: string, upTo?: number) =>
        this.request(`purge ${filter}`, () => this.#queue.purge(filter.split(".")[6]!, upTo)),
      api: (name: string) =>
        this.request(name, () => {
          const follower = { active: this.stale ? Infinity : 1 };
          return { cluster: { replicas: [follower, follower] } };
        }),
    };
  }

  #last(queue: Queue, subject: string): StoredMessage | undefined {
    const tokens = subject.split(".");
    if (tokens[1] === "task") {
      const message = queue.last(tokens[6]!);
      return message && queued(message);
    }
    if (tokens[1] === "dead") {
      const letter = (tokens.length === 5 ? queue.letters : queue.copies).get(tokens[4]!);
      return letter && storedLetter(letter);
    }
    const id = tokens[2]!;
    const result = queue.results.get(id);
    if (result === undefined) return undefined;
    const data = bytesOf(id, result === "succeeded" ? result : "failed");
    return stored(subject, 0, this.garbled.has(id) ? Uint8Array.of(1, 2, 3) : data);
  }

  #list(queue: Queue, filter: string): string[] {
    const [, stream, agent] = filter.split(".");
    if (agent !== AGENT) return [];
    if (stream === "dead")
      return [
        ...Array.from(queue.letters.values(), (one) => storedLetter(one).subject),
        ...Array.from(queue.copies.values(), (one) => `${storedLetter(one).subject}.copy`),
      ];
    this.onList?.();
    return [...new Set(Array.from(queue.messages, (one) => queued(one).subject))];
  }
}

/** The id that release 0.4.0 gives the correction of a dead letter. */
export function successorOf(letter: Letter): string {
  return successorId(storedLetter(letter));
}

function stored(subject: string, sequence: number, data: Uint8Array = NOTHING): StoredMessage {
  return { subject, sequence, data, storedAt: sequence, time: "", header: () => undefined };
}

function queued(message: Message): Queued {
  const { task, place, sequence } = message;
  const subject = subjects.task(AGENT, CAPABILITY, PRIORITIES[place], "default", task.id);
  return { ...stored(subject, sequence), message };
}

function storedLetter({ task, sequence }: Letter): StoredMessage {
  return stored(subjects.dead(AGENT, CAPABILITY, task.id), sequence);
}

function bytesOf(id: string, news: keyof typeof MESSAGES, isLarge = false): Uint8Array {
  const [kind, name, value] = MESSAGES[news];
  const payload = encodePayload(value);
  const fields = { kind, id, name, sender: "host", recipient: "", sentAt: 0, payload };
  return Uint8Array.from(envelopeBytes(isLarge ? wrapResult(fields) : fields));
}
