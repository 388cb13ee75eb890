import { execFile } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { spawnNode } from "@plexus/testing";
import { chromium, type Page } from "playwright-core";
import { manifestOf, root } from "../packages/bundle/src/build/layout.ts";
import { takeReplayScreenshot } from "./replay-screenshot.ts";
import { takeRequestScreenshot } from "./request-screenshot.ts";

const CHROMIUM = process.env["PLEXUS_CHROMIUM"] ?? "/usr/bin/chromium";
const PLEXUS = join(root, "dist", "lib", "plexus.js");
/** It only ends what hangs. */
const PATIENCE_MS = 120_000;
/** Without the contributor's settings, the stand-in answers and the project gets a broker of its own. */
const WITHOUT_SETTINGS = Object.fromEntries(
  Object.keys(process.env)
    .filter((name) => /^(PLEXUS_(?!NATS_SERVER)|NODE_ENV$)/.test(name))
    .map((name) => [name, undefined]),
);

/** Runs a new project of `plexus init`, uses its chat and its console in Chromium, and saves pictures of them in docs/images. */
export async function takeScreenshots(): Promise<void> {
  if (!existsSync(CHROMIUM))
    throw new Error(`There is no ${CHROMIUM}. Install Chromium, or set PLEXUS_CHROMIUM.`);
  await using stack = new AsyncDisposableStack();
  const cwd = mkdtempSync(join(tmpdir(), "plexus-screenshots-"));
  stack.defer(() => rmSync(cwd, { recursive: true, force: true, maxRetries: 3 }));
  const env = { ...process.env, ...WITHOUT_SETTINGS };
  const plexus = (...args: string[]) =>
    promisify(execFile)(process.execPath, [PLEXUS, ...args], { cwd, env });

  // The project uses this repository's build, so nothing is packed or installed.
  writeFileSync(join(cwd, "package.json"), '{"dependencies":{"plexus":"*"}}');
  await plexus("init", "--no-install");
  for (const name of Object.keys(manifestOf(cwd).dependencies!)) {
    const link = join(cwd, "node_modules", name);
    mkdirSync(dirname(link), { recursive: true });
    symlinkSync(name === "plexus" ? root : join(root, "node_modules", name), link);
  }

  const args = ["dev", "--port", "0"];
  const dev = stack.use(spawnNode(PLEXUS, { cwd, args, execArgv: [], env: WITHOUT_SETTINGS }));
  stack.defer(async () => void (await dev.kill("SIGINT")));
  const address = async (line: string) =>
    /http\S+/.exec(await dev.waitForLine(line, PATIENCE_MS))![0];
  const consoleUrl = await address("/console/");
  const chatUrl = await address("Open chat in a browser");
  for (const agent of ["support", "triage", "desk"])
    await dev.waitForLine(`ready as ${agent}`, PATIENCE_MS);

  const browser = stack.use(
    await chromium.launch({ executablePath: CHROMIUM, args: ["--disable-gpu"] }),
  );
  const open = async (url: string, width: number, height: number) => {
    const page = await browser.newPage({ viewport: { width, height }, colorScheme: "light" });
    page.setDefaultTimeout(PATIENCE_MS);
    await page.goto(url);
    return page;
  };

  const chat = await open(chatUrl, 1100, 860);
  const askForRefund = async (euros: number) => {
    await chat.getByRole("textbox", { name: "Message" }).fill(`Please refund ${euros}`);
    await chat.getByRole("button", { name: "Send", exact: true }).click();
    const waiting = chat.getByRole("article").filter({ hasText: "Waiting for our staff" });
    await waiting.getByRole("button", { name: "Regenerate" }).waitFor();
  };
  await askForRefund(20);
  const staff = await open(`${consoleUrl}#/questions`, 1200, 860);
  await staff.getByRole("button", { name: "Approve", exact: true }).click();
  await chat.getByRole("article").getByText("Your refund is on its way.").waitFor();
  await askForRefund(120);
  await save(chat, "chat");

  await staff.goto(`${consoleUrl}#/assistants`);
  await staff.reload(); // removes the notice about the approval
  await staff.getByRole("main").getByRole("link", { name: "support", exact: true }).first().click();
  await staff.getByRole("row").getByRole("link").first().click();
  await staff.getByRole("link", { name: "Answer in the inbox" }).waitFor();
  await save(staff, "console");
  await takeReplayScreenshot(browser);
  await takeRequestScreenshot(browser);
}

async function save(page: Page, name: string): Promise<void> {
  await page.locator(".loading").first().waitFor({ state: "detached" });
  await page.mouse.move(0, 0);
  await page.screenshot({ path: join(root, "docs", "images", `${name}.png`) });
  console.log(`wrote docs/images/${name}.png`);
}
