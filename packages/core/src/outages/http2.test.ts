import { once } from "node:events";
import { constants, createServer, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { evidenceOf } from "./outage.ts";

test.each<[string, (stream: ServerHttp2Stream) => void, string]>([
  ["resets the stream", (one) => one.close(constants.NGHTTP2_INTERNAL_ERROR), "unclear"],
  ["cancels the stream", (one) => one.close(constants.NGHTTP2_CANCEL), "unclear"],
  ["ends the session", (one) => one.session!.destroy(new Error("It stops.")), "unclear"],
  ["refuses the stream", (one) => one.close(constants.NGHTTP2_REFUSED_STREAM), "stated"],
])("fetch fails with a sign of an outage if an HTTP/2 server %s", async (_, end, evidence) => {
  const server = createServer()
    .on("session", (session) => session.on("error", () => undefined))
    .on("stream", (stream: ServerHttp2Stream) => end(stream.on("error", () => undefined)));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  // This is the class of Node's own undici, which speaks HTTP/2 without TLS only on request.
  void Response;
  const own = Reflect.get(globalThis, Symbol.for("undici.globalDispatcher.2")) as object;
  const dispatcher = Reflect.construct(own.constructor, [{ useH2c: true }]) as {
    destroy(): Promise<void>;
  };
  const init = { method: "POST", body: "{}", dispatcher } as RequestInit;
  const error: unknown = await fetch(`http://127.0.0.1:${port}`, init).catch((one: unknown) => one);
  await dispatcher.destroy();
  server.close();
  expect(error).toMatchObject({ cause: { code: expect.stringMatching(/HTTP2|UND_ERR_INFO/) } });
  expect(evidenceOf(error)).toBe(evidence);
});
