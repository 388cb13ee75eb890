import {
  KINDS,
  MeshError,
  encodePayload,
  escapeKey,
  fromWireError,
  keyBucket,
  packEvent,
  unpackEvent,
  type Envelope,
  type EnvelopeFields,
  type RecordedEvent,
  type WireError,
} from "@plexus/core";
import { nowUs } from "../../base/clock.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import type { PersonalKey } from "../../base/personal-key.ts";
import type { KeyWaitOptions, PersonalKeys } from "../../runtime/personal-keys.ts";
import { ciphertextOf, encryptedEvent } from "./encrypted-event.ts";

/** How a command ended. `wasRead` is set for a direct command that has emitted nothing. */
export type Outcome =
  | { readonly output: unknown; readonly wasRead?: true }
  | { readonly error: WireError };

/** The journal record of an executed command. Its events and outcome are in one message, so they are stored atomically. */
export interface CommandRecord {
  /** The epoch of the owner that wrote the record. */
  readonly epoch: number;
  readonly id: string;
  readonly key: string;
  readonly command: string;
  /** For a durable command, its sequence in the command stream. */
  readonly durable?: number | undefined;
  /** The input's fingerprint, if the caller chose the command's id. */
  readonly print?: string | undefined;
  /** The sequence of the key's previous record. It is 0 in the first record, and undefined if the writer did not know it. */
  readonly previous?: number | undefined;
  readonly events: readonly RecordedEvent[];
  readonly outcome: Outcome;
}

/**
 * The record with which an owner claims a partition's log. Every write is conditional on the last fence being the writer's own, so the
 * broker refuses late writes from owners of older epochs.
 */
export interface FenceRecord {
  readonly epoch: number;
  /** The sequence of the last durable command that is done. */
  readonly cursor: number;
  /** The sequence of the durable command that was started next (0 for none), and how many owners have started it. */
  readonly next: number;
  readonly tries: number;
  /** Set if one further owner started the durable command `next`, and kept executing it after handing over the partition. */
  readonly guest?: true;
}

/** The last token of the subject on which a partition's owners store their fencing records. No escaped key can equal it. */
export const FENCE = "=e";

/** @throws `UNENCODABLE` if the output cannot be encoded */
export function commandFields(
  sender: string,
  trace: string | undefined,
  { id, key, command, epoch, durable, print, previous, events, outcome }: CommandRecord,
): EnvelopeFields {
  const body = "output" in outcome ? { output: outcome.output } : { error: outcome.error };
  return {
    kind: KINDS.state_update,
    id,
    sender,
    recipient: key,
    name: command,
    sentAt: nowUs(),
    trace,
    payload: encodePayload({
      epoch,
      durable,
      print,
      previous,
      events: events.map(packEvent),
      ...body,
    }),
    seq: events.length,
  };
}

export function fenceFields(sender: string, id: string, record: FenceRecord): EnvelopeFields {
  return {
    kind: KINDS.control,
    id,
    sender,
    name: "fence",
    sentAt: nowUs(),
    payload: encodePayload(record),
  };
}

/** Decodes a command record. A record without an error has an output, which may be `undefined`. Throws `BAD_MESSAGE`. */
export function readCommand(data: Uint8Array): CommandRecord {
  const { id, recipient: key = "", name: command, value } = readKind(data, KINDS.state_update);
  const body = value as {
    readonly epoch?: number;
    readonly durable?: number;
    readonly print?: string;
    readonly previous?: number;
    readonly events?: readonly unknown[];
    readonly output?: unknown;
    readonly error?: WireError;
  };
  const { epoch, durable, print, previous, events, output, error } = body ?? {};
  assertReadable(isNumber(epoch) && Array.isArray(events));
  const outcome = error === undefined ? { output } : { error: fromWireError(error).toJSON() };
  const recorded = events.map(unpackEvent);
  return { epoch, id, key, command, durable, print, previous, events: recorded, outcome };
}

/** Encrypts a record's events, outcome and fingerprint as one event. The fields for chaining and fencing stay readable. */
export function encryptCommand(
  key: PersonalKey,
  { print, events, outcome, ...rest }: Omit<CommandRecord, "epoch">,
): Omit<CommandRecord, "epoch"> {
  const hidden: Hidden = { print, events: events.map(packEvent), ...outcome };
  return { ...rest, events: [encryptedEvent(key, hidden)], outcome: { output: undefined } };
}

interface Hidden {
  readonly print: string | undefined;
  readonly events: readonly unknown[];
  readonly output?: unknown;
  readonly error?: WireError;
}

/** Reverses {@link encryptCommand}. An encrypted record gives a promise, which may reject with `FORGOTTEN` or `KEY_MISSING`. */
export function clearCommand(
  keys: PersonalKeys,
  entity: string,
  record: CommandRecord,
  patience?: KeyWaitOptions,
): CommandRecord | Promise<CommandRecord> {
  const encrypted = ciphertextOf(record.events[0]);
  if (encrypted === undefined) return record;
  return keys
    .getOrThrow(keyBucket("agent", entity), escapeKey(record.key), patience)
    .then((key) => {
      const { print, events, output, error } = (key.decryptValue(encrypted) ?? {}) as Hidden;
      assertReadable(Array.isArray(events));
      const outcome = error === undefined ? { output } : { error: fromWireError(error).toJSON() };
      return { ...record, print, events: events.map(unpackEvent), outcome };
    });
}

/** The plaintext error that a forgettable entity records when a durable command cannot start. The real reason may quote its data. */
export const NOT_BEGUN = "The command could not begin; the log of its owner says why.";

/** Throws `BAD_MESSAGE`. */
export function readFence(data: Uint8Array): FenceRecord {
  const { epoch, cursor, next, tries, guest } = (readKind(data, KINDS.control).value ??
    {}) as Partial<FenceRecord>;
  assertReadable(isNumber(epoch) && isNumber(cursor) && isNumber(next) && isNumber(tries));
  return { epoch, cursor, next, tries, ...(guest === true && { guest }) };
}

function isNumber(value: number | undefined): value is number {
  return Number.isSafeInteger(value);
}

function readKind(data: Uint8Array, kind: number): Envelope {
  const envelope = readEnvelope(data);
  assertReadable(envelope.kind === kind);
  return envelope;
}

function assertReadable(readable: boolean): asserts readable {
  if (!readable) throw new MeshError("BAD_MESSAGE", "No record that an entity's owner writes.");
}
