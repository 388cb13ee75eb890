import { Channels, FIRST_STORED, firstStoredHeader, type Identity } from "@plexus/core";
import { headerBytes } from "../jetstream/jetstream.ts";
import type { TailMessage } from "./folder.ts";

type Message = Omit<TailMessage, "sequence">;

/** Prepares a message for being stored again. */
export type TimestampSigner = (message: Message) => Message;

/**
 * Readers check a writer's credentials as of the time at which the broker stored the message, and a restore gives it a new time. So the
 * admin who restores signs the first time into a header.
 * @param began stands in for the times that a backup of an earlier release lacks
 */
export function timestampSigner(
  admin: Identity,
  began: string,
  maxPayload: number,
): TimestampSigner {
  const channels = new Channels(admin.directory);
  return (message) => {
    const { subject, storedAt = Date.parse(began) } = message;
    if (message.data === "" || channels.of(subject) === undefined) return message;
    const data = Buffer.from(message.data, "base64");
    const headers = message.headers.filter(([name]) => name !== FIRST_STORED);
    headers.push([FIRST_STORED, [firstStoredHeader(admin, { subject, data }, storedAt)]]);
    const bytes = headerBytes(Object.fromEntries(headers.map(([name, all]) => [name, all.join()])));
    return data.length + bytes > maxPayload ? message : { ...message, headers };
  };
}
