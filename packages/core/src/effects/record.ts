import { isEffectName, readName, readNumbered, type KeyParts } from "./record-name.ts";

/** These fields are stored beside an effect's result, and identify its call. */
export interface RecordOrigin extends CountedOrigin {
  /** The id of the enclosing effect, whose function made the call. */
  readonly within?: string | undefined;
  /** The name that the handler gave the effect, if it differs from the record's name. */
  readonly name?: string | undefined;
  /** The hash of the key's ids. In a counted record, `#2` follows it for the second equal call. */
  readonly input?: string | undefined;
  /** Numbers the calls of this name within the enclosing effect, from 0. */
  readonly use?: number | undefined;
  /** How many calls with the same key came before, if Plexus or counted work has repeated it. */
  readonly repeat?: number | undefined;
  /** The position of the result in the order of results. Only a counted record lacks it. */
  readonly order?: number | undefined;
  /** The counted results with a lower `rank` came before this result. Default 0. */
  readonly ranked?: number | undefined;
}

/** The fields that Plexus still reads of a counted record, which 0.9.0 stores for a string name. */
interface CountedOrigin {
  /** The position of the result among the counted results. */
  readonly rank?: number | undefined;
  /** Set if `input` is the hash of a prompt, which is no part of a key. */
  readonly timeless?: string | undefined;
  /** How many calls of the name began together with this one. */
  readonly batch?: number | undefined;
  /** Branches of the handler had run in parallel. */
  readonly parallel?: true | undefined;
  /** The call followed I/O in a branch that `Promise.all` does not join. */
  readonly detached?: true | undefined;
  /** The number of the pool's item that began with this call. */
  readonly begins?: number | undefined;
  /** The previous call of the name had failed. */
  readonly retry?: true | undefined;
  /** The id of the latest effect after whose failure the handler had gone on. */
  readonly caught?: string | undefined;
  /** The id of the previous effect of the call's branch, if that had failed. */
  readonly afterFailure?: string | undefined;
}

/** The stored record of an effect. Records of early releases lack `origin`. */
export interface EffectRecord {
  readonly name: string;
  readonly origin?: RecordOrigin | undefined;
  /** Returns a copy of the recorded result, which the handler may keep. */
  value(): unknown;
  /** Like `value`, for the effect's own call. The record may then let go of its bytes, after which only this method works, and returns a promise. */
  consume?(): unknown;
}

/** An effect without a recorded result, as passed to the task's or run's store that executes it. */
export interface NewEffect {
  /** The record's name, and the end of the idempotency key. It is the same in every execution. */
  readonly id: string;
  /** Stores whatever must be durable before the effect starts. */
  prepare?(): Promise<unknown> | undefined;
  run(key: string): Promise<unknown>;
  /** Call it once, when the result is available. Returns what to store beside the result. */
  finished?(): RecordOrigin;
  /** Whether a record that another execution has stored under this id is this effect's. */
  owns?(origin: RecordOrigin | undefined): boolean;
}

/** The record that is stored before a follow-up is sent, so that every execution sends it under the same id. */
export interface Intent {
  readonly id: string;
  /** Milliseconds since the epoch. */
  readonly at: number;
  /** The fingerprint of the value. */
  readonly value: string;
  /** For whom a task without a key is submitted. */
  readonly tenant?: string;
  /** The `delay` or `at` of such a task. */
  readonly start?: string;
  /** The tenant's suffix of an event's stated id, or "" for no tenant. Releases up to 0.9.0 add none. */
  readonly suffix?: string;
}

/** One effect of an earlier execution. It has no result if only its id is reserved. */
export interface StoredEffect {
  readonly id: string;
  readonly origin: RecordOrigin | undefined;
  readonly result: EffectRecord | undefined;
}

/** Joins results with their reservations, and leaves out the records that are Plexus's own. */
export function storedEffects(records: Iterable<EffectRecord>): StoredEffect[] {
  const effects = new Map<string, StoredEffect>();
  for (const record of records) {
    const name = readName(record.name);
    if (name.kind !== "effect" && name.kind !== "reservation") continue;
    const [id, reserves] = [name.id, name.kind === "reservation"];
    if (!isEffectName(id) || effects.get(id)?.result) continue;
    const origin = reserves ? (record.value() as RecordOrigin) : record.origin;
    effects.set(id, { id, origin, result: reserves ? undefined : record });
  }
  return [...effects.values()];
}

/** Reads the key of a stored effect, and how many calls with that key came before it. */
export function keyOf({ id, origin = {} }: StoredEffect): KeyParts & { readonly repeat: number } {
  const { within, name = id, use = 0 } = origin;
  if (origin.order !== undefined)
    return { within, name, input: origin.input, repeat: origin.repeat ?? 0 };
  if (origin.input === undefined || origin.timeless !== undefined)
    return { within, name, input: undefined, repeat: use };
  const { id: input, number } = readNumbered(origin.input);
  return { within, name, input, repeat: number - 1 };
}

/** A map key for one call. */
export function placeOf({ within, name, input }: KeyParts, repeat = 0): string {
  return JSON.stringify([within, name, input, repeat]);
}
