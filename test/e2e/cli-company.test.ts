import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { startBroker, startModelServer, type ModelServer } from "@plexus/testing";
import OpenAI from "openai";
import { afterAll, afterEach, beforeEach, expect, test } from "vitest";
import { plexus, startShared } from "../support/cli.ts";

const cwd = mkdtempSync(join(tmpdir(), "plexus-company-"));
afterAll(() => rmSync(cwd, { recursive: true }));
let stub: ModelServer;
beforeEach(async () => {
  stub = await startModelServer();
  // Synthetic models: only the strong one can multiply.
  stub.always(({ model, messages }) => ({
    kind: "reply",
    text: messages.at(-1)!.text.includes("Norway")
      ? "Oslo"
      : /large|opus/.test(model)
        ? "391"
        : "381",
    usage: { inputTokens: 20, outputTokens: 80 },
  }));
});
afterEach(() => stub[Symbol.asyncDispose]());

/** The files of a page from a heading on, with the stand-in as their provider. */
function blocks(page: string, heading = "# "): string[] {
  const text = readFileSync(join(import.meta.dirname, "../../docs", page), "utf8");
  return [...text.slice(text.indexOf(heading)).matchAll(/```(?:csv|ts)\n(.*?)```/gs)].map(
    ([, code]) => code!.replaceAll("provider:", `baseUrl: "${stub.url}", provider:`),
  );
}
const keys = { ANTHROPIC_API_KEY: "a", OPENAI_API_KEY: "o" };
const models = () => ({
  PLEXUS_LLM_BASE_URL: stub.url,
  PLEXUS_LLM_MODEL: "small",
  PLEXUS_LLM_PRICE: "1,1",
  PLEXUS_LLM_STRONG_MODEL: "large",
  PLEXUS_LLM_STRONG_PRICE: "10,10",
});

test("compare reports quality by the page's check, cost, and what cheap first saves", async () => {
  const [prompts, check] = blocks("guides/budgets.md", "## Comparing models");
  writeFileSync(join(cwd, "prompts.csv"), prompts!);
  writeFileSync(join(cwd, "check.ts"), check!);
  const args =
    "llm compare prompts.csv --check check.ts --models small,home-made,large --cheap-first";
  const { code, stdout } = await plexus(args.split(" "), { cwd, env: models(), alone: false });
  expect(stdout).toMatch(/small +50.0 % +1 of 2 +0 +\$0.000200/);
  expect(stdout).toMatch(/home-made .* unknown \(unpriced\)/);
  expect(stdout).toMatch(/small → large +100.0 % +2 of 2 +0 +\$0.001200/);
  expect(stdout).toContain("line 3: it is not just 391");
  expect(stdout).toContain("1 of 2 escalated; 40.0 % cheaper than large alone");
  expect(code).toBe(0);
});

test("compare stops within its cap, and reports the prompts that all were asked", async () => {
  const args = "llm compare - --usd 0.01 --max-tokens 80 --json".split(" ");
  const { code, stdout } = await plexus(args, {
    cwd,
    env: models(),
    input: "Norway?\n".repeat(50),
  });
  const billed = stub.calls.reduce(
    (sum, { model }) => sum + (model === "large" ? 0.001 : 0.0001),
    0,
  );
  expect(billed).toBeLessThanOrEqual(0.01);
  const each = { tokens: 800, errors: 0, quality: null };
  expect(JSON.parse(stdout)).toMatchObject({
    stopped: "cap",
    compared: 8,
    spentUsd: expect.closeTo(billed, 8),
    models: [each, each],
  });
  expect(code).toBe(1);
});

test("the page's policy escalates", async () => {
  const program = blocks("guides/budgets.md", "## Asking a cheap model first")[0]!.replace(
    "plexus/llm",
    "@plexus/llm",
  );
  const args = ["--conditions=plexus-source", "--input-type=module", "-e", program];
  const { stdout } = await promisify(execFile)(process.execPath, args, {
    env: { ...process.env, ...keys },
  });
  expect(stdout).toMatch(/^391 .*escalated: true/s);
});

test("the page's mesh file serves a key of the command line, and its savings are reported", async () => {
  await using broker = await startBroker();
  const env = { ...keys, PLEXUS_SERVERS: broker.url };
  const made = await plexus("gateway key support --models fast --usd 50 --per month".split(" "), {
    env,
    alone: false,
  });
  const [apiKey, entry] = made.stdout.match(/(?<=^ {2}).+/gm)!;
  const file = blocks("gateway/models.md")[0]!
    .replace(/\{\s+name: "support".*?…",?\s+\},?/s, entry!)
    .replace('fallback: ["big"]', 'cheapFirst: { strong: "big" }');
  writeFileSync(join(cwd, "company.ts"), file);
  await using gateway = startShared(["gateway", "company.ts", "--port", "0"], env, cwd);
  const baseURL = /http\S+v1/.exec(await gateway.waitForLine(/Models at/))![0];
  const { chat } = new OpenAI({ baseURL, apiKey });
  await chat.completions.create({
    model: "fast",
    messages: [{ role: "user", content: "Norway?" }],
  });
  await gateway.kill("SIGINT");
  const [savings, budgets] = [
    await plexus(["llm", "savings"], { env }),
    await plexus(["llm", "budget", "ls"], { env }),
  ];
  expect(savings.stdout).toMatch(/fast +1 +0 +\$0.000420 +\$0.000850 +\$0.000430/);
  expect(budgets.stdout).toMatch(/caller:key:support@\d+-\d+ +\$0.000420/);
});
