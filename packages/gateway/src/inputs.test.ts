import { once } from "node:events";
import { PassThrough } from "node:stream";
import { agent } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { useGateways } from "../../../test/support/gateway.ts";
import { PipeTransport } from "./mcp/pipe-transport.ts";

const meshes = useGateways();
const LONG = "12345678901234567891";
const BARE = `{"n":${LONG}}`;
const rpc = (method: string, params: string) =>
  `{"jsonrpc":"2.0","id":1,"method":"${method}","params":${params}}`;
const message = (part: string) =>
  rpc("SendMessage", `{"message":{"messageId":"m","role":"ROLE_USER","parts":[${part}]}}`);
const TOOL_CALL = rpc("tools/call", `{"name":"a_run","arguments":${BARE}}`);

async function serve(input: z.ZodType) {
  const mesh = await meshes.join();
  await mesh.host(agent("a", { capabilities: { run: { input, output: z.unknown() } } }), {
    run: (given) => given ?? "got nothing",
  });
  const { address } = await meshes.gateway();
  const headers = { "content-type": "application/json", "a2a-version": "1.0" };
  return async (path: string, body: string) =>
    (await fetch(address + path, { method: "POST", headers, body })).text();
}

test("a long integer is refused, and kept as a text", async () => {
  const post = await serve(z.object({ n: z.coerce.bigint() }));
  const answers = await Promise.all([
    post("/agents/a/run", BARE),
    post("/mcp", TOOL_CALL),
    post("/a2a/a", message(`{"data":${BARE}}`)),
    post("/a2a/a", message(JSON.stringify({ text: BARE }))),
  ]);
  for (const answer of answers) expect(answer).toContain("Write it as a text");
  expect(await post("/agents/a/run", `{"n":"${LONG}"}`)).toBe(`{"n":"${LONG}"}`);
});

test("a long integer is refused on standard input, and the next message is read", async () => {
  const [input, output] = [new PassThrough(), new PassThrough()];
  const heard: unknown[] = [];
  const transport = Object.assign(new PipeTransport(input, output, 0), {
    onmessage: (one: unknown) => void heard.push(one),
  });
  await transport.start();
  input.write(TOOL_CALL.slice(0, -12));
  input.write(`${TOOL_CALL.slice(-12)}\n`);
  expect(String(await once(output, "data"))).toContain("Write it as a text");
  input.write(`${rpc("ping", "{}")}\n`);
  await expect.poll(() => heard).toMatchObject([{ method: "ping" }]);
  await transport.close();
});

test("null and {} stand for no input", async () => {
  const post = await serve(z.void());
  for (const empty of ["null", "{}"]) {
    expect(await post("/agents/a/run", empty)).toContain("got nothing");
    expect(await post("/a2a/a", message(`{"data":${empty}}`))).toContain("got nothing");
  }
  expect(await post("/agents/a/run", '{"a":1}')).toContain("INVALID_INPUT");
});
