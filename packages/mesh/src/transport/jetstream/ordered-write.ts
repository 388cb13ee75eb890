import { MeshError } from "@plexus/core";
import type { Link } from "../connection/link.ts";
import { apiError } from "./error.ts";
import type { Requests } from "./requests.ts";

// The settings of the broker's "fast ingest" (ADR-50 of NATS): ack every 1,000 messages, and fail at a gap. The broker reads them from each
// reply subject: <id>.<ack every>.<at a gap>.<number>.<step>.$FI
const TERMS = "1000.fail";
const [FIRST, FURTHER, LAST] = [0, 1, 2];

/** One message of a batch. */
export interface Outgoing {
  readonly subject: string;
  readonly data: Uint8Array;
  readonly headers: Readonly<Record<string, string>>;
}

/** The pattern of the reply subjects on which the last message of each ordered write is answered. */
export function orderedAnswers(prefix: string): string {
  return `${prefix}.*.${TERMS}.*.${LAST}.*`;
}

/** See `JetStream.publishInOrder`. */
export async function writeInOrder(
  { link, requests }: { link: Link; requests: Requests },
  inbox: string,
  messages: readonly Outgoing[],
  isStray: (answer: Uint8Array) => boolean,
): Promise<number | false> {
  if (requests.isFull) await requests.room();
  const reply = (number: number, step: number) => `${inbox}.${TERMS}.${number}.${step}.$FI`;
  const listeners = messages.map(({ subject, data }) => link.onStoring?.(subject, data));
  const last = messages.at(-1)!;
  let bytes = last.data.length;
  for (const [i, { subject, data, headers }] of messages.slice(0, -1).entries()) {
    bytes += data.length;
    const to = reply(i + 1, i === 0 ? FIRST : FURTHER);
    if (link.publish(subject, data, to, headers, true)) continue; // a writer keeps its events for a retry
    if (i > 0) return false;
    throw new MeshError("NOT_CONNECTED", `${subject}: not sent, there is no broker.`);
  }
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  const { subject, data, headers } = last;
  requests.send(
    { subject, data, headers, witness: reply(messages.length, LAST) },
    {
      bytes,
      part: (answer) => text(answer).startsWith('{"type":"ack"') || isStray(answer),
      answer: (answer) => resolve(text(answer)),
      fail: (error) => (error.code === "TIMEOUT" ? reject(error) : resolve(error.code)),
    },
  );
  // A forbidden subject leaves a gap. The caller learns which subject it was when it retries the messages one by one.
  const ignore = link.refusals.listen((to) => messages.some((one) => one.subject === to));
  const answer = await promise.finally(ignore);
  if (answer === "") throw apiError(subject, answer);
  if (answer.includes('"error":')) return false;
  if (Number(/"count":(\d+)/.exec(answer)?.[1]) !== messages.length) return false;
  for (const onStored of listeners) onStored?.();
  return Number(/"seq":(\d+)/.exec(answer)?.[1] ?? 0);
}

function text(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
}
