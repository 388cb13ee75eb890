import { MeshError } from "@plexus/core";
import { readName } from "../../../data/blobs/blob.ts";
import type { StoredObject } from "../../../transport/stores/object-bucket.ts";
import { validateTaskId } from "../handle.ts";
import type { TaskServices } from "../services.ts";
import { sweepValues } from "./sweeper.ts";

/** A value that is kept in the object store, because it is too large for the record that refers to it. */
export interface LargeValue {
  /** The record that refers to the value: `<task>.input`, `<task>.result`, `<task>.effect.<name>` or `<agent>.schedule.<name>`. */
  readonly owner: string;
  readonly bytes: number;
  /** When the value was stored, in milliseconds since the epoch. */
  readonly storedAt: number;
}

type Everywhere = <T>(read: (services: TaskServices) => Promise<T[]>) => Promise<T[]>;

/** Manages the large inputs, results and effects of tasks. These values expire with their records, so most programs never need this. */
export class LargeValues {
  readonly #everywhere: Everywhere;

  /** @internal */
  constructor(everywhere: Everywhere) {
    this.#everywhere = everywhere;
  }

  /** Lists the large values of one task, or all that this process may read, oldest first. */
  async list(task?: string): Promise<LargeValue[]> {
    if (task !== undefined) validateTaskId(task);
    return described(await this.#everywhere((services) => objectsOf(services, task)));
  }

  /**
   * Permanently deletes and returns a task's large values. The task's records remain, and reading a deleted value rejects with `NO_VALUE`.
   * Rejects with `CONFLICT` if the task has not ended.
   */
  async delete(task: string): Promise<LargeValue[]> {
    validateTaskId(task);
    const deleted = await this.#everywhere(async (services) => {
      const { store } = services;
      const objects = await objectsOf(services, task);
      const found = objects.length > 0 && (await store.find(task));
      if (found && "queued" in found) {
        const text = `Task ${task} has not ended, and needs its large values. Cancel it first.`;
        throw new MeshError("CONFLICT", text, { retryable: false });
      }
      // Delete outside this callback: a refused read only skips an agent, but a refused delete must be reported.
      return objects.map((object) => ({ object, store }));
    });
    for (const { object, store } of deleted) await store.objects.remove(object);
    return described(deleted.map(({ object }) => object));
  }

  /** Deletes and returns the large values whose records are gone. Task hosts also do this automatically. */
  async prune(): Promise<LargeValue[]> {
    const deleted: StoredObject[] = [];
    const used = await this.#everywhere(async (one) =>
      (await one.store.objects.now()) ? [one] : [],
    );
    for (const services of used) deleted.push(...(await sweepValues(services)));
    return described(deleted);
  }
}

async function objectsOf({ store }: TaskServices, task: string | undefined) {
  const all = await Array.fromAsync(store.objects.all());
  return task === undefined ? all : all.filter(({ name }) => name.startsWith(`${task}.`));
}

function described(objects: readonly StoredObject[]): LargeValue[] {
  return objects
    .map((one) => ({ owner: readName(one).owner, bytes: one.size, storedAt: one.storedAt }))
    .toSorted((a, b) => a.storedAt - b.storedAt);
}
