import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { conversation } from "@plexus/assistant";
import { connect } from "@plexus/mesh";
import { spawnNode, startBroker, startModelServer } from "@plexus/testing";
import { afterAll, beforeAll, expect, it } from "vitest";
import { startInRunner } from "../support/runners.ts";

const root = join(import.meta.dirname, "..", "..");
const run = promisify(execFile);
const PAGES = [
  "README.md",
  "docs/guides/outside-events.md",
  "docs/concepts.md",
  "docs/guides/chat-front-ends.md",
  "packages/workflow/README.md",
  "docs/workflow/overview.md",
  "docs/workflow/langgraph.md",
];
let folder: string;

/** Writes the pages' TypeScript blocks, each named by its first line's comment, into a folder of the repository. */
beforeAll(() => {
  folder = mkdtempSync(join(root, "test", ".readme-"));
  for (const page of PAGES) {
    const blocks = readFileSync(join(root, page), "utf8").matchAll(
      /```ts\n\/\/ ([\w-]+\.ts)(?:: .*)?\n([\s\S]*?)```/g,
    );
    for (const [, name, text] of blocks) writeFileSync(join(folder, name!), text!);
  }
  writeFileSync(
    join(folder, "tsconfig.json"),
    JSON.stringify({
      extends: "../../tsconfig.base.json",
      compilerOptions: {
        composite: false,
        declarationMap: false,
        noEmit: true,
        allowImportingTsExtensions: true,
      },
      include: ["*.ts"],
    }),
  );
});

afterAll(() => rmSync(folder, { recursive: true, force: true }));

/** Starts a program that ends by itself, in a process that such programs share. */
function start(name: string, { env = {} }: { env?: Record<string, string> } = {}) {
  const program = join(folder, name);
  return startInRunner({ program, args: [], env: { ...process.env, ...env }, cwd: root });
}

it("the pages' examples compile", async () => {
  const tsc = join(root, "node_modules", ".bin", "tsc");
  const { stdout } = await run(tsc, ["-p", folder, "--singleThreaded"]).catch(
    (error: { stdout: string }) => error,
  );
  expect(stdout).toBe("");
});

it("the agent and the caller of the page of concepts run as it says", async () => {
  await using broker = await startBroker();
  const options = { env: { PLEXUS_SERVERS: broker.url } };
  await using desk = spawnNode(join(folder, "desk.ts"), options);
  await desk.waitForLine(/^open: desk-/);
  await using client = start("client.ts", options);
  await client.waitForLine(/^300$/);
  await client.waitForLine(/^settled 1999 cents$/);
  expect((await client.exited).code).toBe(0);
});

it("the README's agents pass on a ticket that the model finds urgent", async () => {
  await using broker = await startBroker();
  await using provider = await startModelServer();
  provider.next({ kind: "reply", text: "Yes." });
  const model = { PLEXUS_LLM_BASE_URL: provider.url, PLEXUS_LLM_MODEL: "stub" };
  const env = { PLEXUS_SERVERS: broker.url, ...model };
  await using host = spawnNode(join(folder, "triage.ts"), { env });

  await host.waitForLine(/^Urgent: Our checkout is down\.$/);

  expect(provider.calls).toHaveLength(1);
  expect(host.stderr()).toBe("");
});

it("the README's agents finish the ticket that they are reading when SIGTERM comes", async () => {
  await using broker = await startBroker();
  await using provider = await startModelServer();
  provider.next({ kind: "reply", text: "No.", latencyMs: 1_500 });
  const model = { PLEXUS_LLM_BASE_URL: provider.url, PLEXUS_LLM_MODEL: "stub" };
  const env = { PLEXUS_SERVERS: broker.url, ...model };
  await using host = spawnNode(join(folder, "triage.ts"), { env });
  await expect.poll(() => provider.count, { timeout: 60_000 }).toBe(1);

  process.kill(host.pid, "SIGTERM");

  expect((await host.exited).code).toBe(0);
  await using mesh = await connect({ servers: broker.url, http: false });
  expect(await mesh.tasks.list()).toMatchObject([{ state: "completed", attempt: 1 }]);
});

it("the README's assistant has at most 15 lines and five names of Plexus, and refunds once a person has allowed it", async () => {
  const program = join(folder, "support.ts");
  const text = readFileSync(program, "utf8");
  expect(text.trimEnd().split("\n").length).toBeLessThan(15); // the comment that names the file is one more
  const imports = [...text.matchAll(/import (.*) from "plexus/g)];
  expect(imports.flatMap(([, names]) => names!.split(",")).length).toBeLessThanOrEqual(5);
  await using broker = await startBroker();
  await using provider = await startModelServer();
  provider.next({ kind: "reply", toolCalls: [{ name: "refund", input: { order: "A7" } }] });
  const model = { PLEXUS_LLM_BASE_URL: provider.url, PLEXUS_LLM_MODEL: "stub" };
  await using host = spawnNode(program, { env: { PLEXUS_SERVERS: broker.url, ...model } });
  await using mesh = await connect({ servers: broker.url, http: false });
  await mesh.agents.waitFor("assistant-support");
  const chat = conversation(mesh, "support", "c");

  const { questions } = await chat.send("Refund A7.").result;
  await chat.answer(questions[0]!.id, true).result;

  expect(provider.calls.at(-1)!.messages.at(-1)!.text).toContain("Order A7 is refunded.");
  expect(host.stderr()).toBe("");
});

it("workflow's smallest example runs as it says", async () => {
  await using greet = start("greet.ts");
  await greet.waitForLine(/^Hello, Ada$/);
  expect((await greet.exited).code).toBe(0);
});

it("the workflow's example runs as it says", async () => {
  await using review = start("review.ts");
  await review.waitForLine(/^Publish 3 notes\?$/);
  await review.waitForLine(/^2 topics, about cats, about dogs$/);
  expect((await review.exited).code).toBe(0);
});

it("the workflow's example on a mesh runs as it says", async () => {
  await using broker = await startBroker();
  const options = { env: { PLEXUS_SERVERS: broker.url } };
  await using host = spawnNode(join(folder, "report-host.ts"), options);
  await host.waitForLine(/^hosting report$/);
  await using ask = start("report-ask.ts", options);
  await ask.waitForLine(/^Publish "All about cats"\?$/);
  await ask.waitForLine(/^All about cats$/);
  expect((await ask.exited).code).toBe(0);
});

it("the workflow's example of a LangGraph.js graph runs as it says", async () => {
  await using broker = await startBroker();
  const options = { env: { PLEXUS_SERVERS: broker.url } };
  await using host = spawnNode(join(folder, "writer-host.ts"), options);
  await host.waitForLine(/^writing as writers-/);
  await using write = start("write.ts", options);
  await write.waitForLine(/^Publish "All about cats"\?$/);
  await write.waitForLine(/^All about cats$/);
  expect((await write.exited).code).toBe(0);
});
