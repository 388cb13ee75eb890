// A result with a large output repeats its status in headers, so that a search can skip the output.
import { FIRST_STORED, KINDS, type EnvelopeFields } from "@plexus/core";
import type { Runtime } from "../../../runtime/runtime.ts";
import { envelopeBytes } from "../../../runtime/stored-envelope.ts";
import type { Kept } from "../../../transport/connection/guard.ts";
import { opened, type StoredMessage } from "../../../transport/jetstream/stored-message.ts";
import { EVENT, HEADER_ROOM } from "../message.ts";

/** The result's envelope without its output, in base64. */
const SUMMARY = "Plexus-Summary";
/** A second seal around the summary and the event. A result's own seal needs the output to open. */
const SEALED_SUMMARY = "Sealed-Summary";
/** The body of that seal is no envelope, so nobody can pass the seal off as the result. */
const NO_ENVELOPE = Uint8Array.of(0);
/** A summary is stored only if the output is several times as large. */
const LEAST_BYTES = { plain: 1_024, sealed: 2_048 };
const SEALED_GROWTH = 4;

/** @param event the result's header {@link EVENT}, if it has one */
export function summaryHeaders(
  { link, subjects }: Runtime,
  result: EnvelopeFields,
  event: string | undefined,
): Record<string, string> | undefined {
  const { guard, maxPayload } = link;
  const { length } = result.payload;
  const least = guard
    ? LEAST_BYTES.sealed + SEALED_GROWTH * (event?.length ?? 0)
    : LEAST_BYTES.plain;
  if (result.kind !== KINDS.response || length <= least) return undefined;
  // A summary must not push a result over the limit of a message.
  if (length + least + HEADER_ROOM > maxPayload) return undefined;
  const status = { ...result, trace: undefined, parents: undefined, payload: new Uint8Array(0) };
  const summary = { [SUMMARY]: base64(envelopeBytes(status)) };
  if (guard === undefined) return summary;
  const inside = event ? { ...summary, [EVENT]: event } : summary;
  const sealed = guard.outgoing(subjects.done(result.id), NO_ENVELOPE, undefined, inside);
  return sealed && { ...sealed.headers, [SEALED_SUMMARY]: base64(sealed.data) };
}

/** Rebuilds a result without its output from its headers. Undefined if they lack a valid summary. */
export function fromSummary(
  { link: { guard } }: Runtime,
  head: Omit<Kept, "data">,
): StoredMessage | undefined {
  const { subject, sequence, storedAt } = head;
  const data = Buffer.from(head.header(SEALED_SUMMARY) ?? "", "base64");
  const time = new Date(storedAt).toISOString();
  const header = (name: string) => head.header(name);
  let message: StoredMessage = { subject, sequence, storedAt, time, header, data };
  if (guard) {
    // A restore vouches for the first time of the whole record, and not for that of its summary.
    if (data.length === 0 || header(FIRST_STORED)) return undefined;
    message = opened(guard, message, [subject]);
  }
  const summary = message.header(SUMMARY);
  return summary ? { ...message, data: Buffer.from(summary, "base64") } : undefined;
}

function base64(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("base64");
}
