import { randomBytes, randomUUID } from "node:crypto";
import { chatHandler } from "@plexus/assistant";
import { connect } from "@plexus/mesh";
import type { Place } from "../contenders/contender.ts";
import { serve } from "../serve.ts";

/** What a message carries. */
export type Load = "text" | "photo";

/** As a socket delivers them. A multiple of 3 needs no padding in base64. */
const CHUNK_BYTES = 48_000;
const CHUNKS = {
  text: Buffer.alloc(CHUNK_BYTES, "a line of a log "),
  photo: Buffer.from(randomBytes(CHUNK_BYTES).toString("base64")),
};
const PARTS = {
  text: '{"type":"text","text":"Read. ',
  photo: '{"type":"file","mediaType":"image/jpeg","url":"data:image/jpeg;base64,/9j/',
};

let handler: ReturnType<typeof chatHandler>;

function* copies(chunks: readonly Buffer[]): Generator<Buffer> {
  for (const chunk of chunks) yield Buffer.from(chunk);
}

/** Posts as `useChat` does. Each chunk is copied only when it is read, so that only the handler holds the whole body. */
function post(chat: string, load: Load, bytes: number): Promise<Response> {
  const message = `{"id":"${randomUUID()}","role":"user","parts":[${PARTS[load]}`;
  const chunks = [
    Buffer.from(`{"id":"${chat}","messages":[${message}`),
    ...Array.from({ length: Math.ceil(bytes / CHUNK_BYTES) }, () => CHUNKS[load]),
    Buffer.from('"}]}]}'),
  ];
  const size = chunks.reduce((sum, { length }) => sum + length, 0);
  const headers = { "content-type": "application/json", "content-length": String(size) };
  const body = ReadableStream.from(copies(chunks));
  const init = { method: "POST", headers, body, duplex: "half" } as const;
  return handler(new Request("http://127.0.0.1/api/chat", init));
}

const uploader = {
  /** Resolves with its process id. */
  async connect({ servers, namespace }: Place) {
    const mesh = await connect({ servers, mesh: namespace, name: "web", http: false });
    // Each post lists only its own message.
    handler = chatHandler(mesh, "support", {
      owner: () => ({ user: "ada" }),
      pageHistory: "recent",
    });
    return process.pid;
  },

  /** Posts messages at the same time, and leaves their streams open. Resolves with the number that were accepted. */
  async queue(chat: string, load: Load, bytes: number, count: number) {
    const responses = await Promise.all(
      Array.from({ length: count }, () => post(chat, load, bytes)),
    );
    const accepted = responses.filter(({ ok }) => ok);
    for (const { body } of accepted) void body!.pipeTo(new WritableStream());
    return accepted.length;
  },

  /** Posts a message, and reads its answer. */
  async say(chat: string, load: Load, bytes: number) {
    const stream = await (await post(chat, load, bytes)).text();
    if (!stream.includes('"completed"')) throw new Error(`A turn has failed: ${stream}`);
  },

  async list(limit: number) {
    const url = `http://127.0.0.1/api/chat/conversations?limit=${limit}`;
    const page = (await (await handler(new Request(url))).json()) as { conversations: unknown[] };
    if (page.conversations.length !== limit) throw new Error("The list is not whole.");
  },
};

export type Uploader = typeof uploader;
serve(uploader);
