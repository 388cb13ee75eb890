import { assistant, serve } from "@plexus/assistant";
import { MeshError, agent, entity } from "@plexus/core";
import { openModels } from "@plexus/llm";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { testKey, useGateways } from "../../../test/support/gateway.ts";
import type { GatewayOptions } from "./options.ts";

const meshes = useGateways();
const text = { input: z.string(), output: z.string() };
const Desk = agent("desk", { capabilities: { echo: text } });
const Counter = entity("counter", {
  partitions: 1,
  state: z.null(),
  initial: null,
  events: { added: z.null() },
  fold: { added: () => null },
  commands: { echo: text },
});
const echo = (input: string) => input;
const rpc = (method: string, params: object) => ({ jsonrpc: "2.0", id: 1, method, params });

/** A gateway whose questions for contracts time out until `mend` is called. */
async function deafGateway(options: GatewayOptions = {}) {
  const gateway = await meshes.gateway(options);
  const inspect = vi
    .spyOn(gateway.mesh.agents, "inspect")
    .mockRejectedValue(new MeshError("TIMEOUT", "No answer."));
  return {
    ...gateway,
    get: (path: string) => fetch(gateway.address + path),
    sees: (instances: number) =>
      expect.poll(() => gateway.mesh.agents.list()).toHaveLength(instances),
    mend: () => inspect.mockRestore(),
  };
}

test("each protocol tells callers to try again while a live agent's contract has not come", async () => {
  const { get, post, sees, mend } = await deafGateway({
    anp: {},
    mcp: { extend: (server) => void server.registerTool("desk_own", {}, () => ({ content: [] })) },
  });
  await (await meshes.join()).host(Desk, { echo });
  await sees(1);
  const answers = await Promise.all([
    post("/agents/desk/echo", "hello"),
    get("/agents/desk"),
    get("/a2a/desk/.well-known/agent-card.json"),
    get("/anp/desk/ad.json"),
    post("/v1/chat/completions", { model: "desk", messages: [{ role: "user", content: "a" }] }),
  ]);
  expect(answers.map((one) => [one.status, one.headers.get("retry-after")])).toEqual(
    answers.map(() => [503, "1"]),
  );
  const tool = async (name: string) => (await post("/mcp", rpc("tools/call", { name }))).text();
  expect(await tool("desk_echo")).toContain('"retryable":true');
  expect(await tool("desk_own")).toContain('"content":[]');
  expect((await post("/agents/dusk/echo", "hello")).status).toBe(404);

  mend();
  await expect
    .poll(async () => (await post("/agents/desk/echo", "hello")).json(), { timeout: 10_000 })
    .toBe("hello");
  expect((await post("/agents/desk/other", "hello")).status).toBe(404);
});

test("so it is for an assistant", async () => {
  const { get, sees } = await deafGateway();
  const mesh = await meshes.join();
  const model = { model: "unused", baseUrl: "http://127.0.0.1:9", price: { input: 1, output: 1 } };
  await using llm = await openModels({ fleet: mesh, model });
  await serve(mesh, assistant("support"), { llm });
  await sees(1);
  expect((await get("/assistants/support/one/messages")).status).toBe(503);
  expect((await get("/assistants/other/one/messages")).status).toBe(404);
});

test("what a caller may not use, or is not offered by name, still does not exist for it", async () => {
  const [all, clerk] = [testKey("all"), testKey("clerk", { agents: ["clerk"] })];
  const callers = { keys: [all.entry, clerk.entry] };
  const [wide, named] = [
    await deafGateway({ callers }),
    await deafGateway({ callers, agents: ["counter"] }),
  ];
  const mesh = await meshes.join();
  await Promise.all([mesh.host(Desk, { echo }), mesh.host(Counter, { echo })]);
  await Promise.all([wide.sees(2), named.sees(2)]);
  const answers = await Promise.all([
    wide.post("/agents/desk/echo", "", all.headers),
    wide.post("/agents/desk/echo", "", clerk.headers),
    named.post("/agents/desk/echo", "", all.headers),
    wide.post("/agents/counter/echo", "", all.headers),
    named.post("/agents/counter/echo", "", all.headers),
  ]);
  expect(answers.map(({ status }) => status)).toEqual([503, 404, 404, 404, 503]);
});
