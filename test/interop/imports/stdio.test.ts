import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { only, role } from "@plexus/core";
import {
  checkGatewayOptions,
  gatewayRole,
  importedAgent,
  startGateway,
  type GatewayOptions,
} from "@plexus/gateway";
import { agentTools } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { expect, onTestFinished, test, vi } from "vitest";
import { isAlive, plexus, startPlexus } from "../../support/cli.ts";
import { useGateways } from "../../support/gateway.ts";
import { silent, upTo } from "../../support/mesh.ts";
import { deployment, useModels } from "../../support/models.ts";
import { startSecured } from "../../support/secured.ts";
import { warningLog } from "./log.ts";

type Server = NonNullable<NonNullable<GatewayOptions["import"]>["mcp"]>[string];
interface Output {
  content: { text: string; resource: { blob: string } }[];
  structuredContent: { pids: number[]; canceled: number };
}

const t = useGateways();
const models = useModels();
const node = (file: string, ...args: string[]) => ({
  command: process.execPath,
  args: [join(import.meta.dirname, file), ...args],
});
const unruly = (...args: string[]) => node("unruly-server.ts", ...args);
const callOn = (mesh: Mesh) => (tool: string, input?: unknown) =>
  mesh.agents.invoke("outside", tool, input, { timeout: "30s" }) as Promise<Output>;
const codeOf = (call: Promise<unknown>) =>
  call.then(
    () => "ok",
    (error: { code: string }) => error.code,
  );
const toolsOf = async (mesh: Mesh) =>
  (await agentTools(mesh, "outside")).map(({ name }) => name.slice("outside_".length));

async function imported(outside: Server) {
  const { log, warnings } = warningLog();
  const gateway = await t.gateway({ import: { mcp: { outside } } }, { log });
  const mesh = await t.join();
  await mesh.agents.waitFor("outside");
  return { gateway, mesh, warnings, call: callOn(mesh) };
}

test("every tool of server-everything answers, also to a model, and sees no secret of the gateway", async () => {
  vi.stubEnv("PLEXUS_PASSWORD", "of the gateway");
  onTestFinished(() => void vi.unstubAllEnvs());
  const { mesh, call, gateway } = await imported({
    ...node("../../../node_modules/@modelcontextprotocol/server-everything/dist/index.js"),
    env: { GIVEN: "$HOME; yes" },
    answer: () => ({ name: "Ada" }),
  });
  const inputs: Record<string, object> = {
    echo: { message: "hello" },
    "get-annotated-message": { messageType: "success" },
    "get-env": {},
    "get-resource-links": {},
    "get-resource-reference": {},
    "get-structured-content": { location: "Chicago" },
    "get-sum": { a: 1, b: 2 },
    "get-tiny-image": {},
    "gzip-file-as-resource": { data: "data:text/plain,packed", outputType: "resource" },
    "simulate-research-query": { topic: "meshes" },
    "toggle-simulated-logging": {},
    "toggle-subscriber-updates": {},
    "trigger-elicitation-request": {},
    "trigger-long-running-operation": { duration: 0.1, steps: 2 },
  };
  await expect.poll(async () => (await toolsOf(mesh)).toSorted()).toEqual(Object.keys(inputs));
  await expect.poll(() => mesh.agents.list("outside")).toHaveLength(1);
  const outputs = new Map(
    await Promise.all(
      Object.entries(inputs).map(async ([name, input]) => [name, await call(name, input)] as const),
    ),
  );
  const first = (name: string) => outputs.get(name)!.content[0]!;
  expect(first("simulate-research-query").text).toContain("meshes");
  expect(JSON.stringify(outputs.get("trigger-elicitation-request"))).toContain("Ada");
  expect(outputs.get("get-structured-content")!.structuredContent).toHaveProperty("humidity");
  expect(
    String(gunzipSync(Buffer.from(first("gzip-file-as-resource").resource.blob, "base64"))),
  ).toBe("packed");
  expect(JSON.parse(first("get-env").text)).toMatchObject({ GIVEN: "$HOME; yes" });
  expect(first("get-env").text).not.toContain("PLEXUS_");
  for (const wrong of ["text", { a: 1 }, { a: 1, b: "two" }])
    expect(await codeOf(call("get-sum", wrong))).toBe("INVALID_INPUT");
  expect(await (await gateway.post("/agents/outside/echo", { message: "on" })).text()).toContain(
    "Echo: on",
  );

  const model = await models.server();
  const llm = await models.open({ groups: { desk: { deployments: [deployment(model)] } } });
  model.always(({ messages }) =>
    messages.at(-1)!.role === "tool"
      ? { kind: "reply", text: messages.at(-1)!.text }
      : { kind: "reply", toolCalls: [{ name: "outside_get-sum", input: { a: 40, b: 2 } }] },
  );
  const tools = await agentTools(mesh, "outside");
  expect((await llm.run("desk", { prompt: "Add", tools })).text).toContain("is 42");
  const guarded = await agentTools(mesh, "outside", { only: ["get-sum"], approve: ["get-sum"] });
  expect(guarded).toMatchObject([{ approve: true, schema: { required: ["a", "b"] } }]);
  await expect(agentTools(mesh, "outside", { approve: ["get-sun"] })).rejects.toThrow(
    /Did you mean.*get-sum/,
  );
});

test("a program of the new era is spoken to in it", async () => {
  const { call } = await imported(node("modern-server.ts"));
  expect((await call("era")).content[0]!.text).toBe("modern");
});

test("a server that dies is started again, and the next call waits for it", async () => {
  const { call } = await imported(unruly("strict"));
  const before = (await call("pids")).structuredContent.pids;
  expect(await codeOf(call("die"))).toBe("AGENT_LOST");
  expect((await call("pids")).structuredContent.pids).not.toEqual(before);
});

test("the agent follows the server's list, as far as the option tools allows", async () => {
  const { call, mesh, warnings } = await imported({
    ...unruly(),
    tools: ["grow", "grown", "files.read/all"],
  });
  const [, renamed] = await toolsOf(mesh);
  expect(renamed).toMatch(/^files_read_all_\w{6}$/);
  expect((await call(renamed!)).content[0]!.text).toContain("files.read/all");
  expect(await codeOf(call("die"))).toBe("NO_CAPABILITY");
  expect(warnings[0]!.text).toContain('no tool "grown"');
  await call("grow");
  await expect.poll(() => codeOf(call("grown"))).toBe("ok");
});

test("silence opens the breaker for a while, and a tool's own errors do not", async () => {
  const { call } = await imported({
    ...unruly(),
    timeout: "3s",
    breaker: { failures: 2, pause: "3s" },
  });
  for (const _ of upTo(4)) {
    const error = (await call("refuse").catch((one: unknown) => one)) as Error;
    expect(error).toMatchObject({ code: "AGENT_FAILED" });
    expect(error.message).toContain("refuse [2J");
  }
  expect(await Promise.all(upTo(2).map(() => codeOf(call("hang"))))).toEqual([
    "TIMEOUT",
    "TIMEOUT",
  ]);
  expect(await codeOf(call("pids"))).toBe("BREAKER_OPEN");
  await expect.poll(async () => (await call("canceled")).structuredContent.canceled).toBe(2);
});

test("two gateways are two instances with one budget", async () => {
  const server = { ...unruly(), budget: { calls: 30, per: "1h" } } as const;
  const [{ mesh, call }] = await Promise.all([imported(server), imported(server)]);
  await mesh.agents.waitFor("outside", { instances: 2 });
  const pids = new Set<number>();
  const one = async () => pids.add((await call("pids")).structuredContent.pids[0]!);
  const codes = await Promise.all(upTo(40).map(() => codeOf(one())));
  expect(codes.toSorted()).toEqual(upTo(40).map((n) => (n < 10 ? "BUDGET_EXCEEDED" : "ok")));
  expect(pids.size).toBe(2);
});

test("the gateway runs without servers that do not start, and its log says why", async () => {
  const { log, warnings } = warningLog();
  const mcp = {
    absent: { command: "./no-such-program" },
    talkative: {
      command: "sh",
      args: ["-c", 'echo "bad key $KEY" >&2'],
      env: { KEY: "open sesame" },
    },
    mute: { command: "sleep", args: ["100"], startTimeout: 200 },
  };
  const { mesh } = await t.gateway({ import: { mcp } }, { log });
  const reason = (name: string) => () => warnings.find(({ text }) => text.startsWith(name))?.reason;
  await expect.poll(reason("absent")).toMatch(/not found|No such file/);
  await expect.poll(reason("talkative")).toContain("bad key [hidden]");
  await expect.poll(reason("mute")).toContain("No answer in 200 ms");
  expect(mesh.agents.list()).toEqual([]);
});

test("plexus call reaches a server of the mesh file, which ends with its helper when the gateway is killed", async () => {
  const folder = mkdtempSync(join(tmpdir(), "plexus-import-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, "mesh.mjs");
  const declared = { agents: {}, gateway: { import: { mcp: { outside: unruly("stubborn") } } } };
  writeFileSync(file, `export default ${JSON.stringify(declared)};`);
  const env = { PLEXUS_SERVERS: t.broker.url, PLEXUS_MESH: t.name };
  await using gateway = startPlexus(["gateway", file, "--port", "0"], env);
  await (await t.join()).agents.waitFor("outside");
  const { stdout, stderr } = await plexus(["call", "outside", "pids", "{}", "--json"], { env });
  expect(stderr).toBe("");
  const { pids } = (JSON.parse(stdout) as Output).structuredContent;
  expect(pids.map(isAlive)).toEqual([true, true]);
  process.kill(gateway.pid, "SIGKILL");
  await expect.poll(() => pids.map(isAlive)).toEqual([false, false]);
});

test("with roles, the gateway hosts what it imports, and a caller has only its tools", async () => {
  const options = {
    port: 0,
    import: { mcp: { outside: { ...unruly(), budget: { calls: 9, per: "1h" as const } } } },
  };
  const Desk = role("desk", { calls: [only(importedAgent("outside", ["pids"]), "pids")] });
  await using secured = await startSecured([gatewayRole("gateway", {}, options), Desk], {
    log: silent,
  });
  await using gateway = await startGateway(await secured.join("gateway", "gateway"), options);
  const desk = await secured.join("desk", "desk");
  expect(await toolsOf(desk)).toContain("pids");
  const { pids } = (await callOn(desk)("pids")).structuredContent;
  expect(await codeOf(callOn(desk)("die"))).toBe("UNAUTHORIZED");
  expect((await fetch(`${gateway.url}/agents/outside/pids`, { method: "POST" })).status).toBe(404);
  await gateway.close();
  expect(pids.map(isAlive)).toEqual([false]);
});

test.each<[object, string]>([
  [{}, "either command or url"],
  [{ command: "a", comand: "b" }, "comand"],
  [{ command: "a", headers: {} }, "need url"],
  [{ url: "https://ada:secret@example.com" }, "into headers"],
  [{ url: "http://example.com", oauth: { login: true } }, "https"],
  [{ url: "https://example.com", oauth: { clientId: "a", clientSecret: "b" } }, "issuer"],
])("the options %j are refused", (outside, why) => {
  expect(() => checkGatewayOptions({ import: { mcp: { outside } } })).toThrow(why);
});
