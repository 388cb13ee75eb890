import {
  KINDS,
  encodePayload,
  type Envelope,
  type EnvelopeFields,
  type WireError,
} from "@plexus/core";
import { envelopeBytes, readEnvelope } from "../../runtime/stored-envelope.ts";

const WRAPPED = "plexus/large-result";

/** Wraps the reference to a large result in an error, for readers that cannot fetch it. */
export function wrapResult(fields: EnvelopeFields): EnvelopeFields {
  const error: WireError = {
    code: "MESSAGE_TOO_LARGE",
    message: `Task ${fields.id} has completed, but its result is larger than a message. This process cannot read it.`,
    retryable: false,
    details: fields.payload,
  };
  return { ...fields, kind: KINDS.error, contentType: WRAPPED, payload: encodePayload(error) };
}

/** The inverse of {@link wrapResult}. Any other envelope stays as it is. */
export function unwrapResult(result: Envelope): Envelope {
  if (result.kind !== KINDS.error || result.contentType !== WRAPPED) return result;
  const { details: payload } = (result.value ?? {}) as Partial<WireError>;
  if (!(payload instanceof Uint8Array)) return result;
  const { id, sender, recipient, name, sentAt, seq, load, trace, parents } = result;
  const kept = { id, sender, recipient, name, sentAt, seq, load, trace, parents };
  return readEnvelope(envelopeBytes({ ...kept, kind: KINDS.response, payload }));
}
