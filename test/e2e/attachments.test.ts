import { agent, MeshError } from "@plexus/core";
import { startGateway } from "@plexus/gateway";
import { agentTools, readModelCalls, tool } from "@plexus/llm";
import type { ModelServer, StubRequest } from "@plexus/testing";
import { hostGraph, modelAgent, network, remoteGraph, sequential } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { askConsole } from "../features/console/support.ts";
import { pdf, png } from "../support/files.ts";
import { useMeshes } from "../support/mesh.ts";
import { deployment, useModels } from "../support/models.ts";
import { killedBehindEachRecord } from "../support/patterns.ts";

const meshes = useMeshes();
const models = useModels();

const photo = { mediaType: "image/png", data: png(640, 480), name: "dent.png" };
const report = { mediaType: "application/pdf", data: pdf(40) };
const base64 = ({ data }: { data: Buffer }) => data.toString("base64");
const input = {
  messages: [{ role: "user", text: "Is it covered?", attachments: [photo] }],
} as const;
const policy = tool("policy", { description: "Reads it", input: z.object({}), run: () => report });
const groupsOf = (server: ModelServer) => ({
  default: { deployments: [deployment(server, { provider: "anthropic" })] },
});
const filesIn = ({ body }: StubRequest) =>
  [...JSON.stringify(body).matchAll(/"type":"base64","media_type":"[^"]+","data":"([^"]+)"/g)].map(
    ([, data]) => data,
  );

/** A model that calls its first tool once, and then says how many files it has got. */
async function counting(): Promise<ModelServer> {
  const server = await models.server();
  server.always((request) => {
    const [name] = request.tools;
    return name === undefined || JSON.stringify(request.body).includes(`"name":"${name}","input":`)
      ? { kind: "reply", text: `${filesIn(request).length} files` }
      : { kind: "reply", toolCalls: [{ id: `id_${name}`, name, input: {} }] };
  });
  return server;
}

test("a run that is killed behind any record continues with the user's and the tool's files", async () => {
  const server = await counting();
  const llm = await models.open({ groups: groupsOf(server) });
  const agents = {
    front: modelAgent(llm, "front"),
    back: modelAgent(llm, "back", { tools: [policy] }),
  };
  const { output } = await killedBehindEachRecord(
    (checkpointer) => network({ agents }).compile({ checkpointer }),
    input,
  );
  expect(output.messages.at(-1)).toMatchObject({ name: "back", text: "2 files" });
  expect(JSON.parse(JSON.stringify(output))).toEqual(output);
  expect(filesIn(server.calls.at(-1)!)).toEqual([base64(photo), base64(report)]);
});

test("a conversation refuses an attachment that is none, so it spoils no later turn", async () => {
  const graph = sequential({ agents: { echo: () => "Hello" } }).compile();
  for (const message of [
    { role: "user", text: "", attachments: [{ ...photo, data: "dent.png" }] },
    { role: "system", text: "", attachments: [photo] },
  ] as const) {
    await expect(graph.invoke({ messages: [message] })).rejects.toMatchObject({
      code: "INVALID_INPUT",
    });
  }
});

test("files pass through a hosted graph, and the console and the log of calls show words for them", async () => {
  const [mesh, server] = [await meshes.join(), await counting()];
  const llm = await models.open({
    groups: groupsOf(server),
    fleet: mesh,
    calls: { content: true },
  });
  const graph = sequential({
    name: "claims",
    agents: { clerk: modelAgent(llm, "clerk", { tools: [policy] }) },
  }).compile();
  await hostGraph(mesh, graph);
  await remoteGraph(mesh, graph).invoke(input, { thread: "ada" });
  expect(filesIn(server.calls.at(-1)!)).toEqual([base64(photo), base64(report)]);

  const Filing = agent("filing", {
    capabilities: { file: { input: z.unknown(), output: z.string(), durable: true } },
  });
  await mesh.host(Filing, {
    file: () => Promise.reject(new MeshError("AGENT_FAILED", "Closed.", { retryable: false })),
  });
  const task = await mesh.submit(Filing, "file", photo);
  await task.result().catch(() => undefined);

  await using gateway = await startGateway(mesh, {
    port: 0,
    mcp: false,
    a2a: false,
    console: { local: "write" },
  });
  const ask = async (route: string, what: object) =>
    (await askConsole(`${gateway.url}/console/`, route, what)).text();
  await expect.poll(() => readModelCalls(mesh), { timeout: 20_000 }).toHaveLength(2);
  for (const shown of [
    JSON.stringify(await readModelCalls(mesh)),
    await ask("runs/conversation", { graph: "claims", id: "ada" }),
    await ask("runs/state", { graph: "claims", id: "ada" }),
    await ask("tasks/show", { id: task.id }),
  ]) {
    expect(shown).toContain("image/png, 3 KB");
    expect(shown).not.toMatch(/iVBORw0KGgo|JVBERi0xL/);
  }
  // The form that retries a dead letter submits its input again.
  expect(await ask("tasks/schema", { id: task.id })).toContain(base64(photo));
});

test("an imported MCP tool answers a program with its envelope, and a model with its content", async () => {
  const Scanner = agent("scanner", {
    capabilities: { scan: { input: z.object({}), output: z.unknown() } },
  });
  const image = { type: "image", data: base64(photo), mimeType: "image/png" };
  const result = { content: [{ type: "text", text: "One page." }, image] };
  const [mesh, server] = [await meshes.join(), await counting()];
  await mesh.host(Scanner, { scan: () => result });
  await mesh.agents.waitFor(Scanner);
  await using theirs = await startGateway(mesh, { port: 0, a2a: false });
  await using _ = await startGateway(mesh, {
    port: 0,
    a2a: false,
    import: { mcp: { office: { url: `${theirs.url}/mcp`, tools: ["scanner_scan"] } } },
  });
  const tools = await agentTools(mesh, "office");
  const llm = await models.open({ groups: groupsOf(server) });
  const { text, messages } = await llm.run("clerk", { prompt: "Scan it.", tools });
  expect(text).toBe("1 files");
  expect(
    server.calls[1]!.messages.at(-1)!.text.match(/One page|structuredContent|mimeType/g),
  ).toEqual(["One page"]);
  expect(messages[2]).toMatchObject({ results: [{ output: { content: expect.any(Array) } }] });
  expect(JSON.stringify(messages[2])).toContain(image.data);
});
