import { execFileSync } from "node:child_process";
import { cpSync, globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { applyDiff } from "../distribution/install/tutorial.ts";
import { CAMPAIGNS } from "../suite/campaigns.ts";
import { compile, testPage, type PageOptions } from "../support/page.ts";
import { sized } from "../support/size.ts";
import { forAssistants, forModels, useModel } from "./page-models.ts";

const root = join(import.meta.dirname, "..", "..");

/** How many programs each page has at least. */
const PAGES = {
  "security/audit": 2,
  "workflow/releasing": 1,
  "guides/agreement": 2,
  "security/production": 1,
  "guides/listeners": 3,
  "guides/topics": 1,
  "guides/replaying-conversations": 1,
  "guides/tasks": 1,
  "guides/flow": 1,
  "guides/replay": 1,
  "guides/schedules": 1,
  "guides/entities": 1,
  "guides/journals": 3,
  "guides/state-and-locks": 2,
  "workflow/patterns": 7,
  "operating/listeners": 1,
  "operating/tracing": 1,
  patterns: 4,
};

const described = new Set<string>();

/** At full size, each program has a process of its own. */
function describePage(path: string, programs: number, options: PageOptions = {}): void {
  described.add(path);
  describe(`the page ${path}`, () => {
    testPage(path, programs, { shared: sized(true, false), ...options });
  });
}

for (const [name, programs] of Object.entries(PAGES)) describePage(`docs/${name}.md`, programs);
describePage("docs/gateway/a2a.md", 1, { fragments: 2 });
describePage("docs/gateway/mcp.md", 1, { fragments: 2 });
describePage("docs/security/roles.md", 1, { fragments: 2 });
describePage("packages/core/README.md", 1);

describe("about models,", () => {
  const url = useModel(forModels);
  const env = () => ({
    PLEXUS_LLM_BASE_URL: url(),
    PLEXUS_LLM_MODEL: "stub-model",
    PLEXUS_LLM_API_KEY: "key",
    PLEXUS_LLM_PROVIDER: "openai-compatible",
  });
  const anthropic = () => ({ ANTHROPIC_BASE_URL: url(), ANTHROPIC_API_KEY: "key" });
  // The budget's alert is a warning in the log.
  const priced = () => ({ ...env(), PLEXUS_LLM_PRICES: prices, PLEXUS_LOG_LEVEL: "error" });
  let prices: string;
  beforeAll(() => {
    const folder = mkdtempSync(join(tmpdir(), "plexus-prices-"));
    prices = join(folder, "prices.json");
    writeFileSync(prices, JSON.stringify({ "stub-model": { input: 0, output: 0, request: 2 } }));
    return () => rmSync(folder, { recursive: true });
  });

  describePage("docs/guides/models.md", 2, { env, fragments: 1 });
  describePage("docs/guides/budgets.md", 1, { env: priced, fragments: 2 });
  describePage("docs/guides/long-prompts.md", 2, { env });
  describePage("docs/operating/console.md", 1, { env });
  describePage("docs/guides/providers.md", 1, {
    env: (section) => (section === "providers" ? anthropic() : env()),
  });
  describePage("docs/guides/calls.md", 1, { env });
  describePage("docs/guides/workspaces.md", 2, { env });
  describePage("docs/guides/attachments.md", 1, { env });
  // A breaker that opens logs a warning.
  describePage("docs/guides/circuit-breakers.md", 2, {
    env: () => ({ PLEXUS_LOG_LEVEL: "error" }),
  });
});

describe("about assistants,", () => {
  const url = useModel(forAssistants);
  const env = () => ({ PLEXUS_LLM_BASE_URL: url(), PLEXUS_LLM_MODEL: "stub-model" });
  const secret = { GITHUB_WEBHOOK_SECRET: "a secret of this test" };

  describePage("docs/guides/assistants.md", 3, { env });
  describePage("docs/guides/inbox.md", 2, { env });
  describePage("docs/guides/background-jobs.md", 2, { env, fragments: 1 });
  describePage("docs/guides/assistant-events.md", 1, {
    env: () => ({ ...env(), ...secret }),
  });
  describePage("docs/guides/conversations.md", 1, { env });
  describePage("docs/guides/ai-sdk-tools.md", 1, { env, fragments: 1 });
  describePage("docs/guides/testing-assistants.md", 2, {
    env: () => ({ ...env(), PLEXUS_LLM_PRICE: "1,1" }),
    fragments: 1,
  });
});

const textOf = (path: string): string => readFileSync(join(root, path), "utf8");

test("each command of the page of patterns runs a program that a test runs too", () => {
  const page = textOf("docs/patterns.md");
  const printing = /^show\(\) \{[^]*?^\}/m.exec(page)![0].replace(/node --input-type.*/, "cat");
  const rows = [...page.matchAll(/^\| \[.+?\]\((.*?)(?:#.*?)?\).*`(show (\S+) .*)`/gm)];
  expect(rows.length).toBe(page.match(/`show /g)!.length);
  for (const [, link, command, name] of rows) {
    const path = `docs/${name}.md`;
    expect(`docs/${link || "patterns.md"}`).toBe(path);
    const program = String(execFileSync("sh", ["-c", `${printing}\n${command}`], { cwd: root }));
    if (program.startsWith("// review.ts\n")) continue; // readme.test.ts runs it
    expect(described).toContain(path);
    expect(textOf(path)).toContain(`\`\`\`ts\n${program}\`\`\`\n\n\`\`\`text\n`);
  }
});

test("the changes of the tutorial with an approval fit the template, and compile", async () => {
  const page = textOf("docs/guides/first-job.md");
  const template = join(root, "packages/bundle/templates/tickets");
  const [, agent = "", handler = ""] = /```ts\n\/\/ (\S+)\n([^]*?)```/.exec(page)!;
  const folder = mkdtempSync(join(tmpdir(), "plexus-job-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  cpSync(template, folder, { recursive: true });
  const path = (name: string) => join(folder, name);
  const write = (name: string, text: string) => writeFileSync(path(name), text);

  write(agent, handler);
  applyDiff({ path, write }, page);

  const sources = globSync(["*.ts", agent], { cwd: folder });
  const texts = sources.map((name) => [name, readFileSync(path(name), "utf8")] as const);
  expect(await compile(new Map(texts))).toBe("");
});

const find = (...patterns: string[]): string[] =>
  globSync(patterns, { cwd: root, exclude: ["**/node_modules", "**/dist"] });
const tests = find("packages/**/*.test.ts", "test/**/*.test.ts");
const guarantees = find("docs/**/guarantees.md");

/** The files that a name stands for. A page may give only the end of a path. */
const filesOf = (name: string): string[] => tests.filter((path) => `/${path}`.endsWith(`/${name}`));

const proseOf = (page: string): string =>
  readFileSync(join(root, page), "utf8").replaceAll(/^```[^]*?^```/gm, "");
const citedBy = (page: string): string[] => proseOf(page).match(/\w[\w/-]*\.test\.ts/g) ?? [];

/** The tests that the tutorial names are those of the reader's own project. */
const TUTORIAL = "docs/guides/first-assistant.md";

describe("the tests that pages cite", () => {
  test("exist", () => {
    const cited = guarantees.flatMap(citedBy);
    expect(cited.length).toBeGreaterThan(100);
    expect(cited.filter((name) => filesOf(name).length === 0)).toEqual([]);
  });

  test("are marked as campaigns if npm test does not run them", () => {
    const links = [
      ...proseOf("docs/guarantees.md").matchAll(/\(\.\.\/(\S+\.test\.ts)\)( \(campaign\))?/g),
    ];
    const marked = links.filter((link) => link[2] !== undefined).map((link) => link[1]);
    expect(marked).not.toEqual([]);
    expect(marked).toEqual(links.map((link) => link[1]!).filter((path) => path in CAMPAIGNS));
  });

  test("are cited only by the pages of guarantees and of internals", () => {
    const others = find(
      "README.md",
      "deploy/*.md",
      "docs/**/*.md",
      "packages/{,examples/}*/README.md",
    ).filter(
      (page) => ![...guarantees, TUTORIAL].includes(page) && !page.startsWith("docs/internals/"),
    );
    const cited = others.flatMap((page) => citedBy(page).map((name) => `${page}: ${name}`));
    expect(others.length).toBeGreaterThan(50);
    expect(cited).toEqual([]);
  });
});
