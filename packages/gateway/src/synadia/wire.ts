import { tryParseJson } from "@plexus/core";

export const VERSION = "0.3";
export const SERVICE = "agents";
export const ERROR_CODE = "Nats-Service-Error-Code";
export const ERROR_TEXT = "Nats-Service-Error";
export const EMPTY = new Uint8Array();

export const encode = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));

/** Parses JSON, or returns undefined if the data is not JSON. */
export function decode(data: Uint8Array): unknown {
  return tryParseJson(new TextDecoder().decode(data));
}

/** Whether the gateway may publish to a subject that the remote side names. System subjects such as `$JS.API.…` are refused. */
export function isOrdinary(subject: string | undefined): subject is string {
  return subject !== undefined && subject.length <= 512 && /^[\w-]+(\.[\w=+/@:-]+)*$/.test(subject);
}
