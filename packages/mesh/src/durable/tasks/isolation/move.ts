import { DEFAULT_TENANT, MeshError, demandUnsealed, toMeshError } from "@plexus/core";
import { ifReadable, ignoring } from "../../../base/expected-errors.ts";
import { nowMs } from "../../../base/clock.ts";
import { isDecidedConflict, noneWithoutStream } from "../../../transport/jetstream/error.ts";
import type { JetStream } from "../../../transport/jetstream/jetstream.ts";
import type { StoredMessage } from "../../../transport/jetstream/stored-message.ts";
import type { StoredObject } from "../../../transport/stores/object-bucket.ts";
import {
  AWAITS_TURN,
  PINNED,
  isLargeLane,
  laneName,
  parkedAt,
  unpooled,
  type LanePriority,
} from "../../../transport/tasks/task-lane.ts";
import { readEnvelope } from "../../../runtime/stored-envelope.ts";
import { LETTER, originOf } from "../../dead-letters/dead-letter.ts";
import {
  EVENT,
  HISTORY,
  INPUT,
  ORIGIN,
  QUEUED,
  RECHECK,
  KEPT_HEADERS,
  STACK,
  START,
  headersOf,
} from "../message.ts";
import { NOTE } from "../negative-ack.ts";
import { OWN_LANE } from "../placement.ts";
import { detach, isDetached } from "../cancel-links.ts";
import { receiptSubject } from "../receipts.ts";
import type { TaskServices } from "../services.ts";
import { LEDGER } from "../../../runtime/sends/task-ledger.ts";

/** The number of messages of each kind that were moved out of the shared streams. */
export type Moved = Record<"tasks" | "results" | "effects" | "dead" | "commands", number>;

const PATIENCE_MS = 30_000;
const TARGET = "Nats-Schedule-Target";

/**
 * Moves the data of isolated agents out of the shared streams. Each message is stored in its new stream, if missing there, before it is
 * deleted from the old stream. An interrupted move can therefore be repeated.
 */
export class Move {
  readonly moved: Moved = { tasks: 0, results: 0, effects: 0, dead: 0, commands: 0 };
  readonly #shared: TaskServices;
  readonly #signal: AbortSignal | undefined;

  constructor(shared: TaskServices, signal: AbortSignal | undefined) {
    this.#shared = shared;
    this.#signal = signal;
  }

  /**
   * Moves agents' task data into their own streams: results and effects first, then the tasks that need them. Deletes the old consumers
   * last, since they mark the move as unfinished.
   */
  async tasks(agents: ReadonlyMap<string, TaskServices>): Promise<void> {
    const { js, store, runtime } = this.#shared;
    const { subjects } = runtime;
    const objects = await this.#ask(() => this.#objects());
    const copied: StoredObject[] = [];
    const copy = async (own: TaskServices, whose: string): Promise<void> => {
      for (const object of objects.get(whose) ?? []) await this.#copy(object, own);
      copied.push(...(objects.get(whose) ?? []));
      objects.delete(whose);
    };
    const belongings = async (own: TaskServices, id: string): Promise<void> => {
      await copy(own, id);
      await this.#effects(own.runtime.subjects.owner!, id);
    };
    for await (const result of this.#each("results", subjects.done("*"))) {
      const agent = ifReadable(() => readEnvelope(result.data).name.split(".")[0]) ?? "";
      const own = agents.get(agent);
      if (own === undefined) continue;
      const id = result.subject.split(".")[2]!;
      await belongings(own, id);
      const headers = headersOf(result, INPUT, START, EVENT, QUEUED, HISTORY, LEDGER);
      const options = { headers, ...own.store.unended(id) };
      await this.#move("results", result, this.#own(agent, result.subject), options);
    }
    for (const [agent, own] of agents) {
      await copy(own, agent); // the large inputs of the agent's schedules
      for await (const letter of this.#each("dead", subjects.dead(agent, "*", ">"))) {
        await belongings(own, letter.subject.split(".")[4]!);
        const origin = await this.#queueOf(own, originOf(letter));
        const headers = { ...headersOf(letter, ...LETTER), [ORIGIN]: origin };
        await this.#move("dead", letter, this.#own(agent, letter.subject), {
          headers,
          expect: { sequence: 0 },
        });
      }
      for await (const task of this.#each("tasks", subjects.task(agent, "*", "*", "*", "*"))) {
        const id = task.subject.split(".")[6]!;
        await belongings(own, id);
        if (await this.#ask(() => isDetached(this.#shared, id))) await detach(own, id, Infinity);
        await this.#task(agent, own, task);
      }
      await this.#positions(agent);
      await this.#ask(() => js.purge(store.tasks, subjects.flow(agent, "*", "*")));
      for (const lane of await this.#ask(() => store.lanes(agent))) {
        await store.removeLane(laneName(lane));
      }
    }
    for (const object of copied) await this.#ask(() => store.objects.remove(object));
  }

  /** Moves an entity's commands with their order and ids, so that a command that is moved twice is still executed once. */
  async commands(entity: string): Promise<void> {
    const { mesh } = this.#shared.runtime.subjects;
    for await (const command of this.#each("commands", `${mesh}.cmd.${entity}.*`)) {
      const headers = headersOf(command, "Nats-Msg-Id");
      await this.#move("commands", command, this.#own(entity, command.subject), { headers });
    }
  }

  /** Moves the receipts and logs of an agent's listeners. A log is deleted only when it is copied whole, and its first entry overrides an earlier copy. */
  async #positions(agent: string): Promise<void> {
    const { js, store, runtime } = this.#shared;
    const logs = runtime.subjects.position(agent, "*", "*");
    for (const all of [receiptSubject(logs, "*"), logs]) {
      await this.#ask(async () => {
        for await (const { subject, data } of this.#each("tasks", all))
          await js.publish(this.#own(agent, subject), data);
      });
      await this.#ask(() => js.purge(store.tasks, all));
    }
  }

  async #task(agent: string, own: TaskServices, task: StoredMessage): Promise<void> {
    const id = task.subject.split(".")[6]!;
    // Requeue a task that flow control is holding back, so that it asks to start again in the new stream.
    const unparked = parkedAt(task.subject) && task.header(TARGET);
    const schedule = unparked ? [] : ["Nats-Schedule", TARGET];
    const headers = headersOf(task, HISTORY, STACK, ...KEPT_HEADERS, START, ...schedule);
    headers[RECHECK] = "1";
    if (headers[TARGET]) headers[TARGET] = await this.#queueOf(own, headers[TARGET]);
    const expect = { sequence: 0, subject: own.runtime.subjects.task(agent, "*", "*", "*", id) };
    const subject = await this.#queueOf(own, unparked ?? task.subject);
    await this.#moveBy("tasks", task, () =>
      own.store.enqueue({ subject, data: task.data, headers, expect }),
    );
  }

  /** Returns the large values of the shared streams, grouped by task or agent. */
  async #objects(): Promise<Map<string, StoredObject[]>> {
    const all = await Array.fromAsync(this.#shared.store.objects.all());
    return Map.groupBy(all, ({ name }) => name.split(".")[0]!);
  }

  #copy(object: StoredObject, { store }: TaskServices): Promise<void> {
    const from = this.#shared.store.objects;
    return this.#ask(() => store.objects.put(object.name, object.size, from.read(object)));
  }

  async #effects(agent: string, id: string): Promise<void> {
    const { subjects } = this.#shared.runtime;
    for await (const effect of this.#each("effects", subjects.effect(id, "*"))) {
      if (effect.subject.startsWith(subjects.effect(id, NOTE))) continue; // skip the old queue's delivery markers
      await this.#move("effects", effect, this.#own(agent, effect.subject), {});
    }
  }

  /** Returns a task's new subject, and requests its lane. Tasks placed on an instance go to the shared lane, as that instance is gone. */
  async #queueOf({ store, runtime }: TaskServices, subject: string): Promise<string> {
    const [, , agent = "", capability = "", priority = "", lane = "", id] =
      unpooled(subject).split(".");
    if (id === undefined || agent !== runtime.subjects.owner) return subject;
    const tenant = lane.startsWith(OWN_LANE) ? DEFAULT_TENANT : lane;
    const isInLane = !["retry", AWAITS_TURN, PINNED].includes(priority);
    if (isInLane && (tenant !== DEFAULT_TENANT || isLargeLane(priority))) {
      await this.#ask(() =>
        store.requestLane({ agent, capability, priority: priority as LanePriority, tenant }),
      );
    }
    return runtime.subjects.task(agent, capability, priority, tenant, id);
  }

  #own(name: string, subject: string): string {
    const { subjects } = this.#shared.runtime;
    return subjects.of(name).root + subject.slice(subjects.root.length);
  }

  async *#each(kind: keyof Moved, subject: string): AsyncGenerator<StoredMessage> {
    const { js, runtime } = this.#shared;
    const stream = runtime.subjects.stream(kind);
    const next = (from: number) =>
      this.#ask(() => noneWithoutStream(js.next(stream, subject, from)));
    for (let one = await next(1); one; one = await next(one.sequence + 1)) {
      try {
        demandUnsealed(one.data); // moving a message that cannot be unsealed would destroy it, or sign untrusted data
      } catch (cause) {
        const text = `Message ${one.sequence} of stream ${stream} cannot be moved. ${toMeshError(cause).message} If it is from before the mesh had identities, run plexus auth policy --unsigned-until now; otherwise delete it. Then try again.`;
        throw new MeshError("UNTRUSTED", text, { cause });
      }
      yield one;
    }
  }

  #move(
    kind: keyof Moved,
    message: StoredMessage,
    to: string,
    options: Parameters<JetStream["publish"]>[2],
  ): Promise<void> {
    return this.#moveBy(kind, message, () => this.#shared.js.publish(to, message.data, options));
  }

  async #moveBy(
    kind: keyof Moved,
    message: StoredMessage,
    write: () => Promise<unknown>,
  ): Promise<void> {
    const { js, runtime } = this.#shared;
    await this.#ask(write).catch(ignoring(isDecidedConflict));
    await this.#ask(() =>
      js.purge(runtime.subjects.stream(kind), message.subject, message.sequence),
    );
    this.moved[kind]++;
  }

  #ask<T>(request: () => Promise<T>): Promise<T> {
    this.#signal?.throwIfAborted();
    return this.#shared.retryUntilDecided(request, { untilMs: nowMs() + PATIENCE_MS });
  }
}
