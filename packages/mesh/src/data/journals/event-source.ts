import { KINDS, MeshError, type Entity, type Journal } from "@plexus/core";
import type { z } from "zod";
import type { EntityStore } from "../../transport/stores/entity-store.ts";
import { clearCommand, readCommand, type CommandRecord } from "../partitions/record.ts";
import {
  clearEventsOf,
  spellOut,
  type EventFacts,
  type JournalEvent,
  type StoredRecord,
} from "./record.ts";
import type { JournalServices } from "./services.ts";
import type { CursorSource } from "../../runtime/stream-cursor.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import type { KeyWaitOptions, PersonalKeys } from "../../runtime/personal-keys.ts";

/** An entity's event, typed by its contract. `key` is the entity key, and `id` is the id of the command that produced the event. */
export type EntityEvent<E extends Entity = Entity> = {
  [N in keyof E["events"] & string]: EventFacts & {
    readonly type: N;
    readonly data: z.output<E["events"][N]>;
  };
}[keyof E["events"] & string];

/** A contract whose events can be read: a journal, or an entity with all its keys. */
export type SourceContract = Journal | Entity;

/** The event type of a journal or entity contract. */
export type SourceEvent<S extends SourceContract> = S extends Journal
  ? JournalEvent<S>
  : S extends Entity
    ? EntityEvent<S>
    : never;

/** An event with its types erased. */
export type AnyEvent = EventFacts & { readonly type: string; readonly data: unknown };

/** The stream and subject of a journal or entity, and how to decode its records into events. */
export interface EventSource extends CursorSource {
  /** The source's name in error messages, such as "Journal orders". */
  readonly title: string;
  /** Identifies the journal or entity in the bucket keys of its projections, subscriptions and compactions. */
  readonly id: string;
  /**
   * Decodes the events of a record, which may have none. Throws `BAD_MESSAGE` or `INCOMPATIBLE_EVENT`. Returns a promise only if the events
   * are encrypted, and that promise may also reject with `FORGOTTEN` or `KEY_MISSING`.
   */
  events(
    record: StoredRecord,
    patience?: KeyWaitOptions,
  ): readonly AnyEvent[] | Promise<readonly AnyEvent[]>;
}

/** The event source for a whole journal, or for one of its keys. */
export function journalSource(
  { store, runtime }: JournalServices,
  { name, types }: Journal,
  keyToken = "*",
): EventSource {
  return {
    title: `Journal ${name}`,
    id: `j.${name}`,
    stream: store.stream(name),
    subject: runtime.subjects.journal(name, keyToken),
    open: () => store.open(name),
    events: (record, patience) => clearEventsOf(runtime.personalKeys, types, record, patience),
  };
}

/** The event source for a whole entity or for one of its keys, depending on `subject`. */
export function entitySource(
  keys: PersonalKeys,
  store: EntityStore,
  entity: Entity,
  subject: string,
): EventSource {
  const { name, types } = entity;
  return {
    title: `Entity ${name}`,
    id: `e.${name}`,
    stream: store.journal,
    subject,
    open: () => store.open(),
    events({ data, sequence, storedAt }, patience) {
      const envelope = readEnvelope(data);
      if (envelope.kind === KINDS.control) return NONE; // a new owner's fence record has no events
      const spell = ({ id, key, events }: CommandRecord): AnyEvent[] => {
        const origin = { id, recipient: key, sender: envelope.sender, parents: [] };
        return spellOut(types, origin, events, sequence, storedAt);
      };
      const record = clearCommand(keys, name, readCommand(data), patience);
      return record instanceof Promise ? record.then(spell) : spell(record);
    },
  };
}

/** Throws `INVALID_CONTRACT` unless the contract is a journal or an entity. */
export function assertSource(contract: SourceContract | undefined): void {
  if (contract?.kind === "journal" || contract?.kind === "entity") return;
  const text = "mesh.project() takes a contract made by journal() or entity().";
  throw new MeshError("INVALID_CONTRACT", text);
}

const NONE: readonly AnyEvent[] = [];
