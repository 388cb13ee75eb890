import { headers as newHeaders, type Msg, type MsgHdrs } from "@nats-io/transport-node";
import type { Headers, RawMessage } from "./link-types.ts";

const NAME = /^[!-9;-~]+$/;
const LINE_BREAK = /[\r\n]/;
const UTF8 = new TextDecoder();

/** A received message. The client decodes its subject, reply and headers only when they are accessed. */
export class Incoming implements RawMessage {
  readonly data: Uint8Array;
  readonly #message: Msg;
  #values: Map<string, string> | undefined;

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

  /**
   * A header's first value. It reads the client's bytes if it finds them, because the client's
   * parser and its `get` search all names for each one, and a task asks for dozens of headers.
   */
  header(name: string): string | undefined {
    if (this.#values) return this.#values.get(name);
    const { _rdata: bytes, _msg: sizes } = this.#message as RawParts;
    if (bytes === undefined || sizes?.hdr === undefined) return this.headers?.get(name);
    this.#values = firstValues(UTF8.decode(bytes.subarray(0, Math.max(0, sizes.hdr))));
    return this.#values.get(name);
  }
}

/** The private fields of the client's message: the headers with the data, and the headers' size. */
interface RawParts {
  readonly _rdata?: Uint8Array;
  readonly _msg?: { readonly hdr?: number };
}

/** Parses a block of headers as the client does, which refuses all if one is illegal. */
function firstValues(block: string): Map<string, string> {
  const values = new Map<string, string>();
  const lines = block.split("\r\n");
  for (let at = 1; at < lines.length; at++) {
    const line = lines[at]!;
    const colon = line.indexOf(":");
    if (colon <= 0) continue;
    const name = line.slice(0, colon);
    const value = line.slice(colon + 1).trim();
    if (!NAME.test(name) || LINE_BREAK.test(value)) return new Map();
    if (!values.has(name)) values.set(name, value);
  }
  return values;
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
