// Encryption of tasks that are `about` a person. Their input, result and effects are encrypted payloads. An error's code stays readable,
// because the task's state is derived from it.
import {
  KINDS,
  decodePayload,
  encodePayload,
  fromWireError,
  keyBucket,
  toMeshError,
  type Envelope,
  type MeshError,
  type WireError,
} from "@plexus/core";
import { isEncrypted, keyMissing, labelOf, type PersonalKey } from "../base/personal-key.ts";
import type { PersonalKeys } from "./personal-keys.ts";
import { envelopeBytes, readEnvelope } from "./stored-envelope.ts";

const TEXT = "=encrypted:";
const HIDDEN = "The details of this error are encrypted.";

/** Encrypts a task's result or an effect's outcome into a payload. */
export function encryptOutcome(
  key: PersonalKey,
  outcome: { readonly value: unknown } | { readonly error: MeshError },
): Uint8Array {
  if (!("error" in outcome)) return key.encryptValue(outcome.value);
  const { code, retryable } = outcome.error;
  const details = key.encryptValue(outcome.error.toJSON());
  return encodePayload({ code, message: HIDDEN, retryable, details });
}

/** Encrypts a text into a form that fits in a message header. */
export function encryptText(key: PersonalKey, text: string): string {
  return TEXT + Buffer.from(key.encrypt(Buffer.from(text))).toString("base64url");
}

/** Decrypts with the keys of `agent` only, so that a task cannot get other data decrypted. Rejects: `FORGOTTEN`, `KEY_MISSING`. */
export async function clearBytes(
  keys: PersonalKeys,
  agent: string,
  encrypted: Uint8Array,
): Promise<Uint8Array> {
  return (await keyOf(keys, agent, encrypted)).decrypt(encrypted);
}

/** Looks up the agent's key that encrypted these bytes. Rejects like {@link clearBytes}. */
export async function keyOf(
  keys: PersonalKeys,
  agent: string,
  encrypted: Uint8Array,
): Promise<PersonalKey> {
  const { bucket, token } = labelOf(encrypted);
  if (bucket !== keyBucket("agent", agent)) throw keyMissing({ bucket, token });
  return keys.getOrThrow(bucket, token);
}

/** Decrypts a task's result envelope. Returns undefined if it is not encrypted. Rejects like {@link clearBytes}. */
export function clearResult(keys: PersonalKeys, result: Envelope): Promise<Envelope> | undefined {
  const encrypted = result.kind === KINDS.error ? hiddenIn(() => result.value) : result.payload;
  if (encrypted === undefined || !isEncrypted(encrypted)) return undefined;
  const { kind, id, sender, recipient, name, sentAt, seq } = result;
  return clearBytes(keys, name.split(".")[0]!, encrypted).then((payload) =>
    readEnvelope(envelopeBytes({ kind, id, sender, recipient, name, sentAt, seq, payload })),
  );
}

/** Decrypts a failure's message for a report. If that is impossible, the message gives the reason instead. */
export async function inWords<T extends Pick<WireError, "message">>(
  keys: PersonalKeys,
  agent: string,
  failure: T,
): Promise<T> {
  const { message } = failure;
  const hidden = hiddenIn(() => failure);
  try {
    if (hidden) {
      const error = fromWireError(decodePayload(await clearBytes(keys, agent, hidden))).toJSON();
      return { ...failure, details: undefined, ...error };
    }
    if (typeof message !== "string" || !message.startsWith(TEXT)) return failure;
    const clear = await clearBytes(
      keys,
      agent,
      Buffer.from(message.slice(TEXT.length), "base64url"),
    );
    return { ...failure, message: Buffer.from(clear).toString() };
  } catch (error) {
    return {
      ...failure,
      ...(hidden && { details: undefined }),
      message: `(not readable: ${toMeshError(error).code})`,
    };
  }
}

/** True if a failure is encrypted, and needs {@link inWords} to be read. */
export function isHidden(failure: Pick<WireError, "message"> | undefined): boolean {
  const message = failure?.message;
  return typeof message === "string" && (message === HIDDEN || message.startsWith(TEXT));
}

function hiddenIn(error: () => unknown): Uint8Array | undefined {
  try {
    const { message, details } = error() as WireError;
    return message === HIDDEN && isEncrypted(details) ? (details as Uint8Array) : undefined;
  } catch {
    return undefined; // the code that reads the result reports the decoding error
  }
}
