import {
  KINDS,
  encodePayload,
  lasting,
  toMeshError,
  type Kind,
  type MeshError,
  type WireError,
} from "@plexus/core";
import { nowUs } from "../base/clock.ts";
import type { Tally } from "../base/metrics/tally.ts";
import { assertTransferable } from "./outbox.ts";
import type { Runtime } from "./runtime.ts";

/** An answer to a request. */
export interface Answer {
  /** The id of the request. */
  readonly id: string;
  /** The reply subject. If it is undefined, the sender expects no answer and none is sent. */
  readonly reply: string | undefined;
  readonly name: string;
  readonly kind: Kind;
  readonly value: unknown;
  /** The value for the `seq` field of the answer's envelope, such as the number of a stream's chunk. */
  readonly seq?: number;
  /** True if the caller can pull an answer that is too large for one message. The answer then waits in `runtime.offers`. */
  readonly takesParts?: boolean | undefined;
  /** The statistics to which the size of the sent answer is added. */
  readonly tally?: Tally | undefined;
}

const MAX_MESSAGE = 1_000; // characters kept of an error message if the error is too large to send

/**
 * Sends an answer to a request. If the answer cannot be sent, sends an error that says why.
 * @param load the instance's number of running and queued calls
 * @returns the reason why the answer could not be sent, if it could not
 */
export function sendAnswer(
  runtime: Runtime,
  sender: string,
  load: number,
  { id, reply, name, kind, value, seq = 0, tally, takesParts }: Answer,
): MeshError | undefined {
  if (reply === undefined) return undefined;
  const sentAt = nowUs();
  try {
    const payload = encodePayload(value);
    const fields = { kind, id, sender, name, sentAt, seq, load, payload };
    try {
      runtime.outbox.add(reply, fields);
    } catch (refusal) {
      assertTransferable(refusal, fields, takesParts === true && kind !== KINDS.error);
      runtime.offers.add(reply, { ...fields, payload: lasting(payload) });
    }
    if (tally) tally.bytesOut += payload.length;
    return undefined;
  } catch (cause) {
    const error = toMeshError(cause);
    const { code, message, retryable } =
      kind === KINDS.error
        ? (value as WireError)
        : {
            code: error.code,
            message: `The answer cannot be sent: ${error.message}`,
            retryable: false,
          };
    const payload = encodePayload({ code, message: message.slice(0, MAX_MESSAGE), retryable });
    runtime.outbox.add(reply, { kind: KINDS.error, id, sender, name, sentAt, seq, load, payload });
    return error;
  }
}
