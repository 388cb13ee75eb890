import { encodePayload, fingerprint, toMeshError, type Send } from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";

/** Further values are logged only as hashes, and further answers not at all. */
const MAX_BYTES = 64 * 1024;

/** One thing that a listener has sent, with the answer that it got. */
export interface LoggedSend {
  readonly name: string;
  readonly target: string;
  /** The encoded value, or else its hash. */
  readonly value: Uint8Array | string;
  answer?: Uint8Array | undefined;
  /** Replaces `answer` if the target is confidential. */
  encrypted?: unknown;
  error?: Uint8Array | undefined;
}

/** The target of a send as it is logged. A key may name a person. */
export function loggedTarget({ target = "", secret }: Send): string {
  return secret && target ? fingerprint(target) : target;
}

/**
 * Collects what one execution of a listener sends, for `plexus replay`. The records of follow-ups
 * do not suffice: they have only hashes, lack reads and questions, and include failed attempts.
 */
export class SendLog {
  readonly entries: LoggedSend[] = [];
  #bytes = 0;

  add<T>(send: Send, sending: Promise<T>): Promise<T> {
    const value = send.secret ? undefined : this.#encode(send.value);
    const entry: LoggedSend = {
      name: send.name,
      target: loggedTarget(send),
      value: value ?? fingerprint(send.value),
    };
    this.entries.push(entry);
    return sending.then(
      async (answer) => {
        if (send.personal && answer !== undefined) return answer;
        const encoded = this.#encode({ answer });
        if (!send.cipher || answer === undefined) entry.answer = encoded;
        else entry.encrypted = encoded && (await send.cipher())?.encrypt(encoded);
        return answer;
      },
      (error: unknown) => {
        if (!send.secret) entry.error = this.#encode(toMeshError(error).toJSON());
        throw error;
      },
    );
  }

  #encode(value: unknown): Uint8Array | undefined {
    const encoded = ifReadable(() => encodePayload(value));
    if (encoded === undefined || this.#bytes + encoded.length > MAX_BYTES) return undefined;
    this.#bytes += encoded.length;
    return new Uint8Array(encoded);
  }
}
