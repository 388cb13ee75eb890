import { escapeKey, isTransient, keyBucket } from "@plexus/core";
import type { Motion } from "@plexus/core/decisions";
import { labelOf } from "../../base/personal-key.ts";
import type { PersonalKeys } from "../../runtime/personal-keys.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";

const ENCRYPTED = '{"encrypted":"';

/** Encrypts a record for storage if its decision is about a person. The decision's id stays readable, for listings. */
export async function encrypted(
  keys: PersonalKeys,
  record: Uint8Array,
  motion: Motion | undefined,
): Promise<Uint8Array> {
  const about = motion?.origin["about"];
  if (motion === undefined || about === undefined) return record;
  const key = await keys.ensure(keyBucket("decision", motion.topic), escapeKey(about));
  const text = Buffer.from(key.encrypt(record)).toString("base64");
  return Buffer.from(JSON.stringify({ encrypted: text, id: motion.id }));
}

/**
 * Decrypts a stored record. Only a motion rejects with `FORGOTTEN` or `KEY_MISSING`: a voter can write anything as its ballot, and an
 * unreadable ballot must spoil only that vote.
 */
export async function decrypted(keys: PersonalKeys, stored: StoredMessage): Promise<StoredMessage> {
  const { subject, sequence, storedAt, time, data } = stored;
  const text = Buffer.from(data).toString();
  if (!text.startsWith(ENCRYPTED)) return stored;
  const [, , topic = "", kind] = subject.split(".");
  try {
    const bytes = Buffer.from(text.slice(ENCRYPTED.length).split('"')[0]!, "base64");
    const key = await keys.getOrThrow(keyBucket("decision", topic), labelOf(bytes).token);
    const header: StoredMessage["header"] = (name) => stored.header(name);
    return { subject, sequence, storedAt, time, header, data: key.decrypt(bytes) };
  } catch (error) {
    if (kind === "m" || isTransient(error, "UNAUTHORIZED")) throw error;
    return stored;
  }
}
