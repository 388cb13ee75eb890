import { once } from "node:events";
import { connect } from "node:net";
import { Latencies } from "../latency.ts";
import { serve } from "../serve.ts";

export type Protocol = "http" | "mcp" | "mcp-2025";

const note = { text: "x".repeat(300) };
const VERSION = "2026-07-28";
const EARLIER = "2025-11-25";
const ACCEPT = "application/json, text/event-stream";
const META = {
  "io.modelcontextprotocol/protocolVersion": VERSION,
  "io.modelcontextprotocol/clientInfo": { name: "bench", version: "1" },
  "io.modelcontextprotocol/clientCapabilities": {},
};

let target: { readonly url: URL; readonly key: string };
const streams: Promise<void>[] = [];
const address = () => ({ host: target.url.hostname, port: Number(target.url.port), noDelay: true });

function request(line: string, headers: readonly string[], value?: unknown): Buffer {
  const body = JSON.stringify(value) ?? "";
  const about = body ? ["content-type: application/json", `content-length: ${body.length}`] : [];
  return Buffer.from(
    [
      `${line} HTTP/1.1`,
      `host: ${target.url.host}`,
      `authorization: Bearer ${target.key}`,
      ...about,
      ...headers,
      "",
      body,
    ].join("\r\n"),
  );
}

const CALLS: Record<Protocol, () => Buffer | Promise<Buffer>> = {
  http: () => request("POST /agents/echo/echo", [], note),
  mcp: () =>
    request(
      "POST /mcp",
      [
        `accept: ${ACCEPT}`,
        `mcp-protocol-version: ${VERSION}`,
        "mcp-method: tools/call",
        "mcp-name: echo_echo",
      ],
      {
        jsonrpc: "2.0",
        id: 1,
        method: "tools/call",
        params: { name: "echo_echo", arguments: note, _meta: META },
      },
    ),
  "mcp-2025": async () =>
    request(
      "POST /mcp",
      [
        `accept: ${ACCEPT}`,
        `mcp-protocol-version: ${EARLIER}`,
        `mcp-session-id: ${await beginSession()}`,
      ],
      {
        jsonrpc: "2.0",
        id: 1,
        method: "tools/call",
        params: { name: "echo_echo", arguments: note },
      },
    ),
};

async function beginSession(): Promise<string> {
  const params = {
    protocolVersion: EARLIER,
    capabilities: {},
    clientInfo: { name: "bench", version: "1" },
  };
  const response = await fetch(new URL("/mcp", target.url), {
    method: "POST",
    headers: {
      accept: ACCEPT,
      authorization: `Bearer ${target.key}`,
      "content-type": "application/json",
    },
    body: JSON.stringify({ jsonrpc: "2.0", id: 0, method: "initialize", params }),
  });
  const [session, text] = [response.headers.get("mcp-session-id"), await response.text()];
  if (session === null) throw new Error(text);
  return session;
}

function isWhole(answer: string): boolean {
  const head = answer.indexOf("\r\n\r\n");
  const length = /content-length: (\d+)/i.exec(answer)?.[1];
  return (
    head > 0 &&
    (length ? answer.length >= head + 4 + Number(length) : answer.endsWith("\r\n0\r\n\r\n"))
  );
}

/** One call after the other on one connection; an answer without the echo ends the bench. */
function callUntil(end: number, bytes: Buffer, latencies: Latencies): Promise<void> {
  return new Promise((resolve, reject) => {
    const buffer = Buffer.alloc(16_384);
    let [answer, begun] = ["", 0];
    const send = (): void => {
      [answer, begun] = ["", performance.now()];
      if (begun < end) socket.write(bytes);
      else socket.end(resolve);
    };
    const callback = (size: number): true => {
      answer += buffer.toString("latin1", 0, size);
      if (!isWhole(answer)) return true;
      if (!answer.startsWith("HTTP/1.1 200") || !answer.includes(note.text))
        reject(new Error(answer));
      latencies.record(performance.now() - begun);
      send();
      return true;
    };
    const socket = connect({ ...address(), onread: { buffer, callback } }, send).on(
      "error",
      reject,
    );
  });
}

/** A caller on bare sockets: an HTTP client would take more of the machine than the gateway does. */
const outsider = {
  async aim(url: string, key: string) {
    target = { url: new URL(url), key };
  },

  async call(protocol: Protocol, outstanding: number, seconds: number) {
    const bytes = await CALLS[protocol]();
    const [latencies, end] = [new Latencies(), performance.now() + seconds * 1_000];
    await Promise.all(Array.from({ length: outstanding }, () => callUntil(end, bytes, latencies)));
    return latencies.percentiles();
  },

  async listen(count: number) {
    while (streams.length < count) await Promise.all(Array.from({ length: 100 }, openStream));
  },

  /** Resolves when every stream has had the last event. */
  async heard() {
    await Promise.all(streams);
  },
};

async function openStream(): Promise<void> {
  const socket = connect(address()).setEncoding("latin1");
  socket.write(request("GET /topics/news/events", ["accept: text/event-stream"]));
  let [text] = (await once(socket, "data")) as [string];
  if (!text.startsWith("HTTP/1.1 200")) throw new Error(text);
  const { promise, resolve } = Promise.withResolvers<void>();
  streams.push(promise);
  socket.on("data", (more: string) => {
    text = text.slice(-8) + more;
    if (text.includes('"over"')) resolve();
  });
}

export type Outsider = typeof outsider;
serve(outsider);
