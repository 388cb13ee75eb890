import { headers as newHeaders, type Msg, type MsgHdrs } from "@nats-io/transport-node";
import type { Headers, RawMessage } from "./link-types.ts";

const NAME = /^[!-9;-~]+$/;
const LINE_BREAK = /[\r\n]/;

/** A received message. The client decodes its subject, reply and headers only when they are accessed. */
export class Incoming implements RawMessage {
  readonly data: Uint8Array;
  readonly #message: Msg;

  constructor(message: Msg) {
    this.data = message.data; // read once, because the client creates a new view on each access
    this.#message = message;
  }

  get subject(): string {
    return this.#message.subject;
  }

  get reply(): string | undefined {
    return this.#message.reply || undefined;
  }

  /** The headers. Also undefined if another client has used an illegal header name, which the broker does not filter. */
  get headers(): Headers | undefined {
    try {
      return this.#message.headers;
    } catch {
      return undefined;
    }
  }
}

/**
 * A header's first value. It looks into the client's map, because the client's `get` copies and
 * filters all names, and the execution of a task asks for dozens of headers.
 */
export function firstValue(headers: Headers, name: string): string | undefined {
  const { headers: values } = headers as { headers?: Map<string, string[]> };
  return values instanceof Map ? values.get(name)?.[0] : headers.get(name);
}

/**
 * Headers for a publish. Throws for a name or value that is not allowed. The client only calls
 * their `encode`, and its own class searches all earlier names for each new one.
 */
export function outgoingHeaders(headers: Readonly<Record<string, string>>): MsgHdrs {
  let lines = "";
  for (const name in headers) {
    const value = headers[name]!;
    if (!NAME.test(name) || LINE_BREAK.test(value)) return checkedByClient(headers);
    lines += `${name}: ${value.trim()}\r\n`;
  }
  const bytes = Buffer.from(lines && `NATS/1.0\r\n${lines}\r\n`);
  return { encode: () => bytes } as unknown as MsgHdrs;
}

function checkedByClient(headers: Readonly<Record<string, string>>): MsgHdrs {
  const all = newHeaders();
  for (const name in headers) all.append(name, headers[name]!);
  return all;
}
