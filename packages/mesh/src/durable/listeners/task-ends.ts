import { KINDS, mapConcurrently, type Envelope } from "@plexus/core";
import { dispatcherOf, editedTaskId } from "../../base/event-task-id.ts";
import { HistoryEvidence } from "../../transport/jetstream/history-evidence.ts";
import { addressOf } from "../../transport/stores/task-lane.ts";
import { successorId } from "../tasks/dead-letter.ts";
import { findLetter } from "../tasks/dead-letters.ts";
import { unwrapResult } from "../tasks/large-result.ts";
import { TaskNotificationFeed } from "../tasks/notifications.ts";
import type { TaskServices } from "../tasks/services.ts";
import { isMalformed } from "./event-tasks.ts";
import type { Change, OpenTask } from "./position.ts";
import type { ListenerSubscription } from "./subscription.ts";

const CHECKS_AT_ONCE = 32;

/** Lists a capability's queued tasks: the subject of each, by its id. */
export async function queuedTasks(tasks: TaskServices, agent: string, capability: string) {
  const { js, store, runtime } = tasks;
  const all = runtime.subjects.task(agent, capability, "*", "*", "*");
  return new Map((await js.subjects(store.tasks, all)).map((one) => [addressOf(one).id, one]));
}

/** Lists the ids of a capability's dead letters. */
export async function deadTasks(tasks: TaskServices, agent: string, capability: string) {
  const { js, store, runtime } = tasks;
  const prefix = runtime.subjects.dead(agent, capability, "");
  const subjects = await js.subjects(store.dead, `${prefix}>`);
  return new Set(subjects.map((one) => one.slice(prefix.length).split(".")[0]!));
}

/** Finds out when the tasks of a subscription's events end. Hosts push their results, and a sweep of the queue finds the missed ones. */
export class TaskEnds {
  /** The ids of the tasks that wait for a person, or whose key waits for their dead letter. */
  readonly parked = new Set<string>();
  readonly #subscription: ListenerSubscription;
  readonly #onChange: () => void;
  readonly #feed: TaskNotificationFeed;
  readonly #watched = new Map<string, { readonly key: number; readonly task: OpenTask }>();
  #changes: Change[] = [];

  constructor(subscription: ListenerSubscription, onChange: () => void) {
    const { tasks, contract, capability } = subscription;
    this.#subscription = subscription;
    this.#onChange = onChange;
    this.#feed = new TaskNotificationFeed(tasks.runtime, dispatcherOf(contract.name, capability), {
      received: (envelope) => this.#notified(unwrapResult(envelope)),
      refused: (id) => this.#checkSoon(id),
    });
  }

  /** Watches a key's task. Call it before the task is stored, because the result may arrive before the broker's confirmation. */
  watch(key: number, task: OpenTask): void {
    this.#watched.set(task.id, { key, task });
    if (task.successor) this.parked.add(task.id);
  }

  /** Returns the changes of the position that have gathered since the last call. */
  take(): Change[] {
    return this.#changes.splice(0);
  }

  /** Checks the tasks that have left the queue. Every watched task must be stored when this is called. */
  async sweep(): Promise<void> {
    const { tasks, contract, capability, on } = this.#subscription;
    const watched = [...this.#watched.values()].map(({ task }) => task);
    if (watched.length === 0) return;
    const queued = await queuedTasks(tasks, contract.name, capability);
    const holds = on.afterDeadLetter === "wait" && watched.some(({ successor }) => successor);
    const dead = holds ? await deadTasks(tasks, contract.name, capability) : undefined;
    const gone = watched.filter(
      ({ id, successor }) => !queued.has(id) && !(successor && dead?.has(id)),
    );
    await mapConcurrently(gone, CHECKS_AT_ONCE, ({ id }) => this.#check(id));
  }

  close(): void {
    this.#feed.unsubscribe();
    this.#watched.clear();
  }

  #notified(envelope: Envelope): void {
    const { id, kind, name } = envelope;
    if (!this.#watched.has(id)) return;
    if (kind === KINDS.response) this.#replace(id, undefined);
    else if (kind === KINDS.error) this.#checkSoon(id);
    else if (name === "retried") {
      const { error } = envelope.value as { error: { code: string } };
      if (error.code === "INPUT_REQUIRED") this.parked.add(id);
      else this.parked.delete(id);
      this.#onChange();
    }
  }

  #checkSoon(id: string): void {
    this.#check(id).catch(() => undefined); // the next sweep repeats a check that has failed
  }

  async #check(id: string): Promise<void> {
    const { tasks, on } = this.#subscription;
    const { key = 0, task } = this.#watched.get(id) ?? {};
    if (task === undefined) return;
    const holds = on.afterDeadLetter === "wait" && !isMalformed(key);
    // Look for the dead letter before and after the queue, because a failure or a retry moves the task from one to the other.
    let letter = holds ? await findLetter(tasks, id) : undefined;
    if (letter === undefined) {
      const found = await tasks.store.find(id);
      if (found && "queued" in found) return;
      if (holds && tasks.runtime.link.clustered)
        await new HistoryEvidence(tasks.js, tasks.store.dead).assertMajority();
      letter = holds ? await findLetter(tasks, id) : undefined;
    }
    if (letter) return this.#replace(id, { ...task, successor: successorId(letter) });
    const { successor, storedAt } = task;
    for (const edited of [holds && editedTaskId(id), successor]) {
      if (edited && (await tasks.store.find(edited)))
        return this.#replace(id, { id: edited, storedAt });
    }
    this.#replace(id, undefined);
  }

  /** Ends the event of a task, or lets its key wait for `next`. */
  #replace(id: string, next: OpenTask | undefined): void {
    const key = this.#watched.get(id)?.key;
    if (key === undefined) return;
    this.#watched.delete(id);
    this.parked.delete(id);
    if (next) this.watch(key, next);
    this.#changes.push(next ? ["task", key, next] : ["end", key, 1]);
    this.#onChange();
  }
}
