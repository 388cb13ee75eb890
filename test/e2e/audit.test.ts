import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { agent, role } from "@plexus/core";
import { budgetBucket, releaseBudget, setBudget, tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { Command, END, START, StateGraph, append, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { plexus } from "../support/cli.ts";
import { gate, silent, useMeshes } from "../support/mesh.ts";
import { deployment, useModels } from "../support/models.ts";
import { startSecured } from "../support/secured.ts";
import { TrustedMesh, rejections } from "../support/trusted.ts";

const meshes = useMeshes();
const models = useModels();
const Echo = agent("echo", { capabilities: { say: { input: z.unknown(), output: z.unknown() } } });

async function read(mesh: Mesh, action?: string) {
  await mesh.audit.flush();
  return Array.fromAsync(mesh.audit.read({ action }));
}

/** A caller repeats a request that is slow. If the repeat crosses a refusal, the host refuses it again, under the same `command`. */
async function readOnce(mesh: Mesh, action: string) {
  const entries = await read(mesh, action);
  const alike = Map.groupBy(entries, ({ details, outcome }, at) =>
    outcome === "ok" ? at : `${String(details?.["command"])} ${outcome}`,
  );
  return [...alike.values()].map(([first]) => first);
}

test("a host records who has called and drained it, and what it has not believed", async () => {
  await using trusted = new TrustedMesh(meshes.broker.url);
  const identity = trusted.authority.issue("host", "all");
  const host = await trusted.connect({ identity, audit: { calls: "all" } });
  await host.host(Echo, { say: () => 1 });
  const ada = await trusted.join("ada");
  await ada.get(Echo).say(1);
  const nats = await meshes.nats();
  for (let n = 0; n < 500; n++) nats.publish(`${trusted.name}.rpc.echo.say`, "{}");
  await expect.poll(() => rejections(host), { timeout: 5_000 }).toEqual({ unsigned: 500 });
  await ada.agents.drain(ada.agents(Echo)[0]!.instance);
  await host.close();
  trusted.authority.revoke("host");
  await trusted.push();
  const byAda = { actor: "ada", from: ada.client, recordedBy: "host", signature: "valid" };
  expect(await read(ada)).toMatchObject([
    { ...byAda, action: "call", target: "echo.say" },
    { action: "message.reject", outcome: "refused", details: { reason: "unsigned" } },
    { ...byAda, action: "agent.drain", target: "echo" },
    { action: "message.reject", details: { repeated: 499 } },
  ]);
  expect(await ada.audit.verify()).toMatchObject({ intact: true, signatures: "checked" });
});

test("an approval is recorded with its principal before the approved work has ended", async () => {
  await using trusted = new TrustedMesh(meshes.broker.url);
  const [host, ada] = [await trusted.join("host"), await trusted.join("ada")];
  const [begun, shipped] = [gate(), gate()];
  const ship = new StateGraph({ log: append(z.string()) }, { name: "ship" })
    .addNode("ask", async (_, ctx) => {
      ctx.interrupt("a secret?", z.boolean());
      begun.open();
      await shipped.opened;
      return {};
    })
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
  await hostGraph(host, ship);
  const graph = remoteGraph(ada, ship);
  const answer = (resume: unknown) => graph.invoke(new Command({ resume }), { thread: "a secret" });
  await expect(answer(false)).rejects.toMatchObject({ code: "NO_RUN" });
  const { run } = await graph.invoke({}, { thread: "a secret" });
  expect(await answer("a secret")).toMatchObject({ status: "waiting" });
  const answered = answer(true);
  await begun.opened;
  const entries = await readOnce(host, "workflow.answer");
  shipped.open();
  await answered;
  expect(entries).toMatchObject([
    { actor: "ada", outcome: "NO_RUN" },
    { outcome: "ok" },
    { outcome: "INVALID_INPUT" },
    { actor: "ada", target: "workflow-ship", outcome: "ok", details: { id: run, approved: true } },
  ]);
  expect(JSON.stringify(entries)).not.toContain("a secret");
  await graph.invoke({}, { thread: "other" });
  await graph.applyTimeouts("other");
  expect(await read(host, "workflow.timeouts.apply")).toMatchObject([{ actor: "ada" }]);
  await graph.cancel("other");
  expect(await read(host, "workflow.cancel")).toMatchObject([{ actor: "ada" }]);
});

test("changes of budgets and decisions on tools are recorded", async () => {
  const [fleet, server] = [await meshes.join({ audit: true }), await models.server()];
  await setBudget(budgetBucket(fleet), "agent:a", { usd: 5 });
  await releaseBudget(budgetBucket(fleet), "agent:a");
  await using llm = await models.open({
    fleet,
    groups: { desk: { deployments: [deployment(server)] } },
  });
  server.always(({ messages }) =>
    messages.some((one) => one.role === "tool")
      ? { kind: "reply", text: "Done" }
      : { kind: "reply", toolCalls: [{ name: "pay", input: {} }] },
  );
  const pay = tool("pay", {
    description: "Pays",
    input: z.object({}),
    approve: true,
    run: () => 1,
  });
  await llm.run("desk", { prompt: "Pay", tools: [pay] }, { onApproval: () => "no" });
  expect(await read(fleet)).toMatchObject([
    { action: "budget.set", target: "agent:a", details: { usd: 5 } },
    { action: "budget.release" },
    { action: "tool.approval", target: "pay", details: { approved: false } },
  ]);
});

test("plexus audit shows what a short command did, and finds an edit in an export without a broker", async () => {
  await using trusted = new TrustedMesh(meshes.broker.url);
  const cwd = mkdtempSync(join(tmpdir(), "plexus-audit-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  writeFileSync(join(cwd, "ada"), trusted.authority.issue("ada", "all"), { mode: 0o600 });
  const offline = (line: string) => plexus(line.split(" "), { cwd });
  const online = (line: string) => offline(`${line} --identity ada --server ${meshes.broker.url}`);
  const bob = await trusted.join("bob");
  bob.audit.record({ action: "note", target: "a\n\u001B[2Jb", actor: "ada" });
  await bob.close();
  await online("llm budget set mesh --usd 5");
  const { stdout } = await online("audit log --actor ada --since 10m");
  expect(stdout).toMatch(
    /^\S+ {2}ada \(says bob\) [ -~]+\n\S+ {2}ada +budget.set +mesh +ok {2}usd=5 from=ada-\w+\n$/,
  );
  expect(await online("audit verify --save point")).toMatchObject({ code: 0 });
  const { stdout: exported } = await online("audit export");
  writeFileSync(join(cwd, "good"), exported);
  writeFileSync(join(cwd, "bad"), exported.replace('"usd":5', '"usd":1'));
  expect(JSON.parse(readFileSync(join(cwd, "point"), "utf8"))).toMatchObject({ sequence: 2 });
  const checks = ["good --identity ada --checkpoint point", "bad --identity ada", "good"];
  expect(
    await Promise.all(checks.map((one) => offline(`audit verify --file ${one}`))),
  ).toMatchObject([
    { code: 0, stdout: expect.stringContaining("checkpoint is signed by ada") },
    { code: 1, stdout: expect.stringMatching(/edited: Entry 1 of ada-\w+ was changed/) },
    { code: 2, stderr: expect.stringContaining("--identity") },
  ]);
});

test("every role records what it is refused, and only an auditor reads it", async () => {
  const Worker = agent("worker", {
    capabilities: { work: { ...Echo.capabilities.say, durable: true } },
  });
  const roles = [
    role("host", { hosts: [Echo, Worker] }),
    role("desk", { submits: [Worker] }),
    role("auditor", { operates: ["audit"] }),
  ];
  await using secured = await startSecured(roles, { log: silent });
  const host = await secured.join("host", "host");
  await host.host(Echo, { say: () => 1 });
  await host.host(Worker, { work: () => 1 });
  const [ada, eve] = [await secured.join("ada", "desk"), await secured.join("eve", "auditor")];
  await (await ada.submit(Worker, "work", 1)).result();
  const refused = { code: "UNAUTHORIZED" };
  await expect(ada.get(Echo).say(1)).rejects.toMatchObject(refused);
  await expect(ada.halt(Echo)).rejects.toMatchObject(refused);
  await expect(read(ada)).rejects.toMatchObject(refused);
  await Promise.all([ada.close(), host.close()]);
  const { mesh } = secured;
  const entries = (await read(eve)).filter(({ actor }) => actor !== "authority");
  expect(
    new Set(entries.map(({ actor, action, target }) => `${actor} ${action} ${target}`)),
  ).toEqual(
    new Set([
      "ada task.submit worker.work",
      "host task.end worker.work",
      `ada broker.publish ${mesh}.rpc.echo.say.>`,
      `ada broker.publish $KV.${mesh}-registry.halts`,
      `ada broker.publish $JS.API.CONSUMER.CREATE.${mesh}-audit.>`,
    ]),
  );
  expect(await eve.audit.verify()).toMatchObject({ intact: true, signatures: "checked" });
});
