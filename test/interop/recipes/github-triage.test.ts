import { createHmac } from "node:crypto";
import { mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect } from "@plexus/mesh";
import { spawnNode, startBroker, startModelServer } from "@plexus/testing";
import { expect, onTestFinished, test } from "vitest";
import { eventsHandled } from "../../../packages/bundle/src/events-handled.ts";
import { neutral, plexus, startPlexus } from "../../support/cli.ts";
import { serve } from "../../support/http.ts";
import { compile } from "../../support/page.ts";

const root = join(import.meta.dirname, "..", "..", "..");
const page = readFileSync(join(root, "docs", "guides", "github-triage.md"), "utf8");
const files = new Map(
  [...page.matchAll(/```ts\n\/\/ (\S+)\n(.*?)```/gs)].map(([, name, text]) => [name!, text!]),
);
const SECRET = "the secret of the test's webhook";
const PATIENT = { timeout: 60_000 };

function writeProject(): string {
  const folder = mkdtempSync(join(root, "test", ".page-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const [name, text] of files) writeFileSync(join(folder, name), text);
  return folder;
}

/** Posts a signed webhook about an issue that was edited in the given minute, from 0 to 9. */
async function deliver(gateway: string, number: number, minute: number, title: string) {
  const issue = { number, title, body: null, updated_at: `2027-01-01T09:0${minute}:00Z` };
  const body = JSON.stringify({ action: "edited", issue, repository: { full_name: "acme/app" } });
  const headers = {
    "content-type": "application/json",
    "x-github-event": "issues",
    "x-hub-signature-256": `sha256=${createHmac("sha256", SECRET).update(body).digest("hex")}`,
  };
  const response = await fetch(`${gateway}/senders/github`, { method: "POST", headers, body });
  expect(await response.json()).toMatchObject({ stored: true });
}

test("the files of the triage guide compile, and have under 150 lines", async () => {
  expect([...files.keys()]).toEqual(["contracts.ts", "triage.ts", "mesh.ts", "triage.test.ts"]);
  expect([...files.values()].join("").split("\n").length).toBeLessThan(150);
  expect(await compile(files)).toBe("");
});

test("the triage guide's own test passes", async () => {
  const cwd = writeProject();
  await using run = spawnNode(join(cwd, "triage.test.ts"), { cwd, env: neutral });
  const { code } = await run.exited;
  expect({ code, stderr: run.stderr() }).toEqual({ code: 0, stderr: "" });
});

test("the triage guide leads from signed webhooks through a replay to a release", async () => {
  const cwd = writeProject();
  const program = join(cwd, "triage.ts");
  await using broker = await startBroker();
  await using model = await startModelServer();
  model.always(({ messages }) => {
    const usual = messages[0]!.text.includes("Be kind.") ? "question" : "bug";
    return { kind: "reply", json: { label: /Buy/.test(messages.at(-1)!.text) ? "spam" : usual } };
  });
  const requests: string[] = [];
  const port = await serve(async ({ method, url }, body) => {
    requests.push(`${method} ${url!.replace("/repos/acme/app/issues/", "")} ${body}`);
    return [200];
  });
  const env = {
    PLEXUS_SERVERS: broker.url,
    PLEXUS_LLM_MODEL: "stub",
    PLEXUS_LLM_BASE_URL: model.url,
    PLEXUS_LLM_PRICE: "1,5",
    GITHUB_API_URL: `http://127.0.0.1:${port}`,
    GITHUB_TOKEN: "token",
    GITHUB_WEBHOOK_SECRET: SECRET,
  };
  await using mesh = await connect({ servers: broker.url });
  await using gateway = startPlexus(["gateway", "--port", "0"], env, cwd);
  const [url] = /http:\/\/[\d.:]+/.exec(await gateway.waitForLine("http://", 60_000))!;
  const questions = async () => (await mesh.questions.list({ state: "open" })).questions;

  await deliver(url, 1, 2, "It crashes");
  await deliver(url, 1, 1, "Buy, in an older version");
  for (const number of [2, 3, 4]) await deliver(url, number, 1, "Buy pills");
  await using old = spawnNode(program, { env: { ...neutral, ...env } });
  await expect.poll(questions, PATIENT).toHaveLength(3);
  const sorted = () => mesh.tasks.list({ agent: "triage", state: "completed" });
  await expect.poll(sorted, PATIENT).toHaveLength(4);
  expect(model.count).toBe(4);
  expect(requests.splice(0).toSorted()).toEqual([
    'POST 1/labels {"labels":["bug"]}',
    ...[2, 3, 4].map((number) => `POST ${number}/labels {"labels":["spam"]}`),
  ]);

  const next = join(cwd, "next.ts");
  writeFileSync(next, files.get("triage.ts")!.replace('system = "', "$&Be kind. "));
  const command = /^npx plexus (replay .*)/m.exec(page)![1]!.split(" ");
  const replay = await plexus([...command, "--json"], { env, cwd, alone: true });
  expect(replay).toMatchObject({ code: 1, stdout: expect.stringContaining('"question"') });
  expect(JSON.parse(replay.stdout).counts).toMatchObject({ same: 3, changed: 1, failed: 0 });
  expect(requests).toEqual([]);

  renameSync(next, program);
  const paid = model.count;
  await using released = spawnNode(program, { env: { ...neutral, ...env } });
  const drained = old.kill("SIGTERM");
  await deliver(url, 1, 0, "Buy, delivered late");
  await deliver(url, 2, 3, "Buy pills");
  await deliver(url, 3, 3, "Where are the pills?");
  await expect.poll(sorted, PATIENT).toHaveLength(7);
  expect(await drained).toMatchObject({ code: 0 });
  for (const { id, text } of await questions())
    await mesh.questions.answer(id, text !== "Close acme/app/issues/4 as spam?");
  await eventsHandled(mesh);
  expect(await released.kill("SIGTERM")).toMatchObject({ code: 0 });
  expect(model.count).toBe(paid + 1);
  expect(requests).toEqual([
    "DELETE 3/labels/spam {}",
    'POST 3/labels {"labels":["question"]}',
    'PATCH 2 {"state":"closed"}',
  ]);
}, 180_000);
