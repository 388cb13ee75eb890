import {
  KINDS,
  MeshError,
  decodePayload,
  encodePayload,
  escapeKey,
  keyBucket,
  unpackEvent,
  type Envelope,
  type EnvelopeFields,
  type EventTypes,
  type Journal,
  type RecordedEvent,
} from "@plexus/core";
import type { z } from "zod";
import { nowUs } from "../../base/clock.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import type { KeyWaitOptions, PersonalKeys } from "../../runtime/personal-keys.ts";
import { labelOf, type PersonalKey } from "../../base/personal-key.ts";
import { ciphertextOf, encryptedEvent } from "../partitions/encrypted-event.ts";

/** An event's id: the id of its append, followed by `/<index>` for every event but the first. */
export type EventId = string;

/** The metadata of a recorded event. */
export interface EventFacts {
  /** The sequence of the event's append, shared by all its events. Sequences increase, with gaps. */
  readonly sequence: number;
  /** The event's index within its append, from 0. */
  readonly index: number;
  readonly key: string;
  /** The schema version under which the event was recorded. `data` has been converted to the contract's version. */
  readonly version: number;
  /** The ids of the events or messages that caused this event. */
  readonly parents: readonly EventId[];
  /** When the event was stored, in milliseconds since the epoch by the broker's clock. */
  readonly at: number;
  readonly id: EventId;
  /** The process that appended the event. */
  readonly by: string;
}

/** A journal's event, typed by its contract. `type` determines the type of `data`. */
export type JournalEvent<J extends Journal = Journal> = {
  [E in keyof J["events"] & string]: EventFacts & {
    readonly type: E;
    readonly data: z.output<J["events"][E]>;
  };
}[keyof J["events"] & string];

/** An event to be appended. */
export type NewEvent<J extends Journal = Journal> = {
  [E in keyof J["events"] & string]: {
    readonly type: E;
    readonly data: z.input<J["events"][E]>;
  };
}[keyof J["events"] & string];

/** The raw stream message of one append. */
export interface StoredRecord {
  readonly data: Uint8Array;
  readonly sequence: number;
  readonly storedAt: number;
}

/** The id of the event at `index` in an append. */
export function eventId(append: EventId, index: number): EventId {
  return index === 0 ? append : `${append}/${index}`;
}

/** The envelope of one append. */
export function recordFields(
  journal: string,
  sender: string,
  append: {
    readonly id: string;
    readonly key: string;
    readonly count: number;
    readonly lineage?: Uint8Array | undefined;
    readonly trace?: string | undefined;
  },
  parents: readonly EventId[],
  payload: Uint8Array,
): EnvelopeFields {
  return {
    kind: KINDS.event,
    id: append.id,
    sender,
    recipient: append.key,
    name: journal,
    sentAt: nowUs(),
    parents: parents.length > 0 ? parents : undefined,
    trace: append.trace,
    payload,
    seq: append.count,
    lineage: append.lineage,
  };
}

/** The envelope of a record and its events as they were recorded. Throws `BAD_MESSAGE`. */
export function readRecord(data: Uint8Array): {
  readonly envelope: Envelope;
  readonly events: readonly RecordedEvent[];
} {
  const envelope = readEnvelope(data);
  const { kind, value } = envelope;
  if ((kind !== KINDS.event && kind !== KINDS.state_update) || !Array.isArray(value)) {
    throw new MeshError("BAD_MESSAGE", "Not a record of a journal.");
  }
  return { envelope, events: value.map(unpackEvent) };
}

/** The time of a record's events, by the broker's clock. An imported record (`state_update`) carries its original time. */
function recordedAt(envelope: Envelope, storedAt: number): number {
  return envelope.kind === KINDS.state_update ? Math.floor(envelope.sentAt / 1_000) : storedAt;
}

/** Decodes a record's events with the contract's types. Throws `BAD_MESSAGE` or `INCOMPATIBLE_EVENT`. */
export function eventsOf(types: Pick<EventTypes, "read">, record: StoredRecord): JournalEvent[] {
  const { envelope, events } = readRecord(record.data);
  return spellOut(types, envelope, events, record.sequence, recordedAt(envelope, record.storedAt));
}

/** Like {@link eventsOf}, but returns a promise for encrypted events, which may also reject with `FORGOTTEN` or `KEY_MISSING`. */
export function clearEventsOf(
  keys: PersonalKeys,
  types: Pick<EventTypes, "read">,
  record: StoredRecord,
  patience?: KeyWaitOptions,
): JournalEvent[] | Promise<JournalEvent[]> {
  const { envelope, events } = readRecord(record.data);
  const at = recordedAt(envelope, record.storedAt);
  const first = ciphertextOf(events[0]);
  if (first === undefined) return spellOut(types, envelope, events, record.sequence, at);
  // Imported events still use the keys of their original journal, so take the key bucket from the ciphertext's label.
  const { bucket } = labelOf(first);
  if (!bucket.startsWith(keyBucket("journal", ""))) {
    throw new MeshError("BAD_MESSAGE", "Not a record of a journal.");
  }
  return keys.getOrThrow(bucket, escapeKey(envelope.recipient ?? ""), patience).then((key) => {
    const clear = events.map((event) => {
      const encrypted = ciphertextOf(event);
      return unpackEvent(encrypted && key.decryptValue(encrypted));
    });
    return spellOut(types, envelope, clear, record.sequence, at);
  });
}

/** Fetches the key of a record that {@link clearEventsOf} has read, if it is encrypted. */
export function personalKeyOf(
  keys: PersonalKeys,
  record: StoredRecord,
): Promise<PersonalKey> | undefined {
  const first = ciphertextOf(readRecord(record.data).events[0]);
  const label = first && labelOf(first);
  return label && keys.getOrThrow(label.bucket, label.token);
}

/** Encrypts each event of an append's payload separately, type included, because an archive has one line per event. */
export function encryptEvents(key: PersonalKey, payload: Uint8Array): Uint8Array {
  const packed = decodePayload(payload) as unknown[];
  return encodePayload(packed.map((event) => encryptedEvent(key, event)));
}

/** Expands the events of one record into full events with their metadata. */
export function spellOut(
  types: Pick<EventTypes, "read">,
  origin: Pick<Envelope, "id" | "recipient" | "sender" | "parents">,
  events: readonly RecordedEvent[],
  sequence: number,
  at: number,
): JournalEvent[] {
  const { id, recipient: key = "", sender: by, parents = NONE } = origin;
  return events.map((event, index) => {
    const [type, , version = 1] = event;
    return {
      sequence,
      index,
      key,
      type,
      version,
      data: types.read(event),
      parents: index === 0 ? parents : [eventId(id, index - 1)],
      at,
      id: eventId(id, index),
      by,
    };
  });
}

const NONE: readonly EventId[] = [];
