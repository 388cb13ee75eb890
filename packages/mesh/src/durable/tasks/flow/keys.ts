import { type ResolvedDurability } from "@plexus/core";
import { unlessConflict } from "../../../base/expected-errors.ts";
import { logBackgroundFailure } from "../../../runtime/retry-until-decided.ts";
import type { StoredMessage } from "../../../transport/jetstream/stored-message.ts";
import { parkedAt, addressOf, taskId } from "../../../transport/tasks/task-lane.ts";
import type { Cancellation } from "../cancellation.ts";
import { finalState, readResult } from "../message.ts";
import { announceQueued } from "../open-lane.ts";
import { moveQueued } from "../requeue.ts";
import type { TaskServices } from "../services.ts";
import { isDueLater } from "../status.ts";
import { UNLIMITED, ruleOf } from "./key.ts";
import type { KeySlots, Rule } from "./slots.ts";
import { KeyRecord, type KeyAddress } from "./record.ts";

/** The parts of the worker that flow control uses. */
export interface FlowOwner {
  readonly services: TaskServices;
  readonly agent: string;
  readonly cancellation: Cancellation;
  readonly runs: { has(task: string): boolean };
  served(capability: string): { readonly durability: ResolvedDurability } | undefined;
  /** True if another instance reports that it is executing the task. */
  runsElsewhere(task: string): Promise<boolean>;
}

/** Updates the records of one worker's flow keys, and then wakes or cancels the affected tasks. */
export class Keys {
  readonly owner: FlowOwner;
  /** The key records that have pending requests. A record is removed when it becomes idle. */
  readonly #records = new Map<string, KeyRecord>();
  readonly #underway = new Set<Promise<unknown>>();

  constructor(owner: FlowOwner) {
    this.owner = owner;
  }

  rule(capability: string): Rule {
    const durability = this.owner.served(capability)?.durability;
    return (durability && ruleOf(durability)) ?? UNLIMITED;
  }

  /** Returns a key's record. Use it at once and do not keep it, because idle records are discarded. */
  record(address: KeyAddress): KeyRecord {
    const name = `${address.capability}.${address.key}`;
    return this.#records.getOrInsertComputed(name, () => {
      const rule = this.rule(address.capability);
      return new KeyRecord(this.owner.services, address, rule, {
        follow: ({ called, replaced }) => {
          for (const task of called) void this.inBackground(this.#wake(address, task));
          for (const id of replaced) void this.inBackground(this.cancel(address, id));
        },
        idle: () => this.#records.delete(name),
      });
    });
  }

  change(address: KeyAddress, change: (slots: KeySlots) => void): Promise<void> {
    return this.record(address).change(change);
  }

  /** Tracks background work whose failure the sweep will repair. Logs errors, and never rejects. */
  inBackground(work: Promise<unknown>): Promise<unknown> {
    const { log } = this.owner.services.runtime;
    const over = work
      .catch((err: unknown) =>
        logBackgroundFailure(log, { err }, "tasks wait for a place of their key"),
      )
      .finally(() => this.#underway.delete(over));
    this.#underway.add(over);
    return over;
  }

  /** Resolves when all background work has finished. */
  async settled(): Promise<void> {
    while (this.#underway.size > 0) await Promise.all(this.#underway);
  }

  /** Cancels a task that a newer task replaces under a `singleton` rule. Its concurrency slot is freed once its handler has ended. */
  async cancel(address: KeyAddress, id: string): Promise<void> {
    const { cancellation, services } = this.owner;
    if (await cancellation.cancel(services, id)) await this.verify(address, id);
  }

  /**
   * Checks whether a task still needs its slot in a flow key's limit. Wakes the task if it is waiting, and frees the slot if it has ended.
   * @param sequence the sequence of the message with which the task started, according to the key's record
   */
  async verify(address: KeyAddress, id: string, sequence = 0): Promise<void> {
    const { services, runs } = this.owner;
    const found = await services.store.find(id);
    if (found && "queued" in found) {
      if (parkedAt(found.queued.subject)) await this.#move(found.queued);
      else if (this.rule(address.capability).perAttempt && isDueLater(found.queued)) {
        await this.change(address, (slots) => slots.leave(id, sequence));
      }
      return;
    }
    // A canceled task keeps its slot in the flow key's limit while its handler is still running.
    const canceled = found !== undefined && finalState(readResult(found.result)) === "canceled";
    if (canceled && (runs.has(id) || (await this.owner.runsElsewhere(id)))) return;
    await this.change(address, (slots) => slots.leave(id));
  }

  async #wake(address: KeyAddress, task: StoredMessage): Promise<void> {
    if (await this.#move(task)) return;
    const { js, store } = this.owner.services;
    const id = taskId(task);
    const found = await store.find(id);
    // The task has ended or is already queued anew, so purge its old waiting message, which would be woken again and again.
    if (found && ("result" in found || found.queued.sequence > task.sequence)) {
      await js.purge(store.tasks, task.subject, task.sequence);
    }
    await this.verify(address, id);
  }

  /** Moves a task that flow control has held back into its queue again. Returns false if the task was canceled or moved meanwhile. */
  async #move(task: StoredMessage): Promise<boolean> {
    const { services } = this.owner;
    const { agent, capability, tenant, id } = addressOf(task.subject);
    const { priority } = parkedAt(task.subject)!;
    const lane = services.runtime.subjects.task(agent, capability, priority, tenant, id);
    const moved = await unlessConflict(moveQueued(services, task, lane));
    announceQueued(services, lane);
    return moved;
  }
}
