import {
  MeshError,
  commandId,
  encodePayload,
  lasting,
  partitionOf,
  type Entity,
  type Envelope,
  type Renewal,
} from "@plexus/core";
import type { PersonalKey } from "../../base/personal-key.ts";

/** A command as it is sent: either as a request to its partition's owner, or stored in a stream until it is executed. */
export interface SentCommand {
  /** The command's idempotency key, which stays the same across retries. */
  readonly id: string;
  /** The sequence of a durable command in the same partition that must be executed first, or 0 for none. */
  readonly after: number;
  /** The separately encoded input. Absent when the caller only asks for the outcome of an earlier command. */
  readonly input?: Uint8Array;
  /** The input's fingerprint, if the caller chose the command's id. It is also sent when the caller asks for the outcome. */
  readonly print?: string | undefined;
  /** True if a sender outside tasks has stated the id, which the owner then remembers for a day. */
  readonly isStated?: boolean | undefined;
}

/** A received command, which must be executed exactly once. */
export interface Arrived {
  readonly command: SentCommand;
  readonly envelope: Envelope;
  readonly key: string;
  readonly name: string;
  /** For a durable command, its sequence in the command stream. */
  readonly sequence?: number;
  /** Set for a direct command whose caller allows the deadline to be extended. */
  readonly renewal?: Renewal | undefined;
}

/** The `seq` of the answer to a direct command that has emitted nothing, and so has left no record. */
export const WAS_READ = 1;

/** Encodes a command's input for sending. Throws `UNENCODABLE`. */
export function encodeInput(input: unknown): Uint8Array {
  return lasting(encodePayload(input));
}

/** The payload of a command. */
export function commandPayload({ id, after, input, print, isStated }: SentCommand): Uint8Array {
  if (isStated) return lasting(encodePayload([id, after, input, print ?? null, true]));
  if (print !== undefined) return lasting(encodePayload([id, after, input ?? null, print]));
  return lasting(encodePayload(input === undefined ? [id, after] : [id, after, input]));
}

/** Encrypts the input and fingerprint of a durable command. */
export function encryptSent(key: PersonalKey, command: SentCommand): SentCommand {
  return { id: command.id, after: command.after, input: key.encrypt(commandPayload(command)) };
}

/** The inverse of {@link encryptSent}. */
export function decryptSent(key: PersonalKey, { input }: SentCommand): SentCommand {
  return readSentCommand({ value: input && key.decryptValue(input) });
}

/**
 * Returns the key by which concurrent duplicates of a command share one execution: the command's id and its input's fingerprint. Until a
 * command is recorded, the same id with another input is another command.
 */
export function executionOf({ id, input, print }: SentCommand): string {
  const named = print === undefined ? id : `${id}\0${print}`;
  return input === undefined ? `${named}\0?` : named; // a query for a command's outcome must not count as the command itself
}

/** Throws `BAD_MESSAGE`. */
export function readSentCommand(envelope: Pick<Envelope, "value">): SentCommand {
  const { value } = envelope;
  if (Array.isArray(value)) {
    const [id, after, input, given, stated] = value as unknown[];
    if (typeof id === "string" && typeof after === "number") {
      const print = typeof given === "string" ? given : undefined;
      if (value.length === 2 || (input === null && print)) return { id, after, print };
      if (input instanceof Uint8Array)
        return { id, after, input, print, isStated: stated === true };
    }
  }
  throw new MeshError("BAD_MESSAGE", "Not a command: its payload is not [id, after, input].");
}

/** Returns an id as a command carries it. Throws `INVALID_INPUT`. */
export function validateCommandId(id: string): string {
  if (typeof id === "string" && id !== "") return commandId(id);
  throw new MeshError("INVALID_INPUT", "The id of a command is a non-empty string.");
}

/** Returns the key of a received command. Throws `INVALID_CONTRACT` if the key belongs to another partition. */
export function validateKeyIn(
  { name, partitions }: Entity,
  partition: number,
  { recipient: key = "" }: Envelope,
): string {
  if (partitionOf(key, partitions) === partition) return key;
  const text = `Entity ${name} has ${partitions} partitions here, but the caller's contract has another number. Use the same contract in both.`;
  throw new MeshError("INVALID_CONTRACT", text);
}

/** The control address of a partition's owner. As with an instance, waiting callers send probes and cancellations there. */
export function partitionTarget(entity: string, partition: number): string {
  return `${entity}.p.${partition}`;
}
