import { escapeKey, keyBucket, partitionOf, type Entity } from "@plexus/core";
import type { z } from "zod";
import { nowMs } from "../../base/clock.ts";
import { isEncrypted } from "../../base/personal-key.ts";
import type { EntityServices } from "../../data/partitions/services.ts";
import {
  entitySource,
  type EntityEvent,
  type EventSource,
} from "../../data/journals/event-source.ts";
import {
  checkPlace,
  readRecords,
  type Asking,
  type Range,
} from "../../data/journals/record-reader.ts";
import { assertSameIsolation } from "../../runtime/isolation.ts";
import { endsWith, readSnapshot } from "./snapshot.ts";

/** The state of an entity key at one point in its history. */
export interface EntityState<E extends Entity = Entity> {
  readonly state: z.output<E["state"]>;
  /** The sequence of the last record that the state includes, or 0 if the key had no records yet. */
  readonly sequence: number;
}

/** Selects the events of a key to read. */
export interface HistoryOptions extends Range {
  /** The most events to return. */
  readonly limit?: number;
}

/** The past states and events of a key, read from the journal without asking the key's owner. */
export interface EntityHistory<E extends Entity = Entity> {
  /**
   * Returns the state as of a sequence (from `context.version` or an event) or of a time by the broker's clock. Reads all of the key's
   * records up to that point. Rejects with `INCOMPATIBLE_EVENT` or `NOT_CONNECTED`.
   */
  at(when: number | Date, options?: { signal?: AbortSignal }): Promise<EntityState<E>>;
  /** Yields the key's events in order, up to the last one that was recorded when reading began. */
  history(options?: HistoryOptions): AsyncIterable<EntityEvent<E>>;
}

const PATIENCE_MS = 30_000;

/**
 * Creates the history reader of one key, without the contract's types.
 * @param isHost true in a host of the entity, whose role may read the snapshots
 */
export function pastOf(
  services: EntityServices,
  entity: Entity,
  key: string,
  { isHost = false } = {},
): EntityHistory {
  const { runtime, js, store } = services;
  const partition = partitionOf(key, entity.partitions);
  const subject = runtime.subjects.log(entity.name, partition, escapeKey(key));
  const asking: Asking = {
    js,
    retryUntilDecided: async (ask, options) => {
      assertSameIsolation(runtime, entity.name);
      return services.retryUntilDecided(ask, { ...options, untilMs: nowMs() + PATIENCE_MS });
    },
  };
  const source = entitySource(runtime.personalKeys, store, entity, subject);

  /** The key's snapshot, if this code has folded it and it is no later than `when`. */
  async function snapshotUpTo(when: number | Date): Promise<EntityState | undefined> {
    const { subjects, personalKeys, log } = runtime;
    const place = subjects.snapshot(entity.name, partition, escapeKey(key));
    const stored = await asking.retryUntilDecided(() => js.last(store.snapshots, place));
    if (stored === undefined) return undefined;
    const personal = isEncrypted(stored.data)
      ? await personalKeys.getOrThrow(keyBucket("agent", entity.name), escapeKey(key))
      : undefined;
    const snapshot = readSnapshot(entity, key, stored.data, personal, log);
    if (snapshot === undefined) return undefined;
    const { state, version: sequence } = snapshot;
    const last = await asking.retryUntilDecided(() => js.next(store.journal, subject, sequence));
    if (last === undefined || !endsWith(snapshot, last)) return undefined;
    const isLater = typeof when === "number" ? sequence > when : last.storedAt > when.getTime();
    return isLater ? undefined : { state, sequence };
  }

  return {
    async at(when, { signal } = {}) {
      const to = typeof when === "number" ? { sequence: when } : { time: when };
      checkPlace(`${entity.name} ${key}: at()`, to);
      const snapshot = isHost ? await snapshotUpTo(when) : undefined;
      let { state, sequence }: EntityState = snapshot ?? {
        state: entity.initial(key),
        sequence: 0,
      };
      const from = { sequence: sequence + 1 };
      for await (const record of readRecords(asking, source, { from, to, signal })) {
        for (const { type, data } of await source.events(record)) {
          state = entity.fold[type]!(state, data); // every readable event type has a fold function
        }
        ({ sequence } = record);
      }
      return { state, sequence };
    },

    history: (options = {}) => history(asking, source, options),
  };
}

async function* history(
  asking: Asking,
  source: EventSource,
  { from, to, limit = Infinity, signal }: HistoryOptions,
): AsyncGenerator<EntityEvent, void, undefined> {
  checkPlace("from", from, "all");
  checkPlace("to", to);
  let left = limit;
  for await (const record of readRecords(asking, source, { from, to, signal })) {
    for (const event of await source.events(record)) {
      if (left-- <= 0) return;
      yield event;
    }
  }
}
