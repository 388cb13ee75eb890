import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { conversation, serve, type Assistant } from "@plexus/assistant";
import { connect } from "@plexus/mesh";
import { startBroker, startModelServer, type StubReply } from "@plexus/testing";
import type { Browser } from "playwright-core";
import { root } from "../packages/bundle/src/build/layout.ts";
import { NODE_ON_SOURCES, startProcess } from "../test/support/processes.ts";

const refund = (order: string, euros: number, reason: string): StubReply => ({
  toolCalls: [{ name: "refund", input: { order, euros, reason } }],
});

/** Made-up messages, with a stand-in's replies under the old and the new instructions. */
const SCRIPT: Record<string, readonly [old: StubReply, changed?: StubReply]> = {
  "The boots of order A7 are scuffed. I want my money back.": [refund("A7", 140, "damaged")],
  "So you won't pay? Then I will never order here again.": [
    { text: "I am sorry. We cannot refund worn boots, but we can repair them free of charge." },
    refund("A7", 140, "damaged"),
  ],
  "One of the two mugs in order B12 arrived broken.": [
    refund("B12", 9, "damaged"),
    refund("B12", 18, "damaged"),
  ],
  "Can I still return the lamp?": [
    { text: "Yes, you can return it within 30 days." },
    { text: "Yes, you can return it at any time." },
  ],
};

/** Replays made-up conversations against other instructions, and saves a picture of the report as docs/images/replay.png. */
export async function takeReplayScreenshot(browser: Browser): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const cwd = mkdtempSync(join(tmpdir(), "plexus-screenshots-"));
  stack.defer(() => rmSync(cwd, { recursive: true, force: true }));
  const [broker, provider] = [stack.use(await startBroker()), stack.use(await startModelServer())];
  provider.always(({ messages }) => {
    const [system, last] = [messages[0]!.text, messages.at(-1)!.text];
    if (system.startsWith("You judge")) {
      const reason = "The recorded answer names a limit of 30 days, and the new one names none.";
      return { kind: "reply", json: { reason, pass: false } };
    }
    const usual = last.includes("was refused")
      ? "Our staff have declined the refund, because the boots have been worn."
      : "I have passed this on.";
    const [old, changed = old] = SCRIPT[last] ?? [{ text: usual }];
    return { kind: "reply", ...(system.includes("happy") ? changed : old) };
  });

  const model = { model: "stand-in", baseUrl: provider.url, price: { input: 3, output: 15 } };
  const file = join(cwd, "assistant.ts");
  writeFileSync(join(cwd, "package.json"), '{"type":"module"}');
  writeFileSync(
    file,
    `import { assistant } from "${import.meta.resolve("@plexus/assistant")}";
    const refund = { name: "refund", description: "Refunds an order", schema: { type: "object" },
      approve: true, check: (value) => ({ value }), run: () => "paid" };
    export const support = assistant("support", { model: ${JSON.stringify(model)}, tools: [refund],
      instructions: "You help the customers of a shop. Keep them happy." });`,
  );
  const { support } = (await import(pathToFileURL(file).href)) as { support: Assistant };
  const mesh = stack.use(await connect({ servers: broker.url, http: false }));
  const instructions = "You help the customers of a shop.";
  stack.use(await serve(mesh, { ...support, instructions, version: "v7" }));
  const [boots, threat, mugs, lamp] = Object.keys(SCRIPT) as [string, string, string, string];
  const ada = conversation(mesh, support, "boots", { user: "ada" });
  const { questions } = await ada.send(boots).result;
  await ada.answer(questions[0]!.id, { approved: false, reason: "worn for months" }).result;
  await ada.send(threat).result;
  await conversation(mesh, support, "mugs", { user: "ben" }).send(mugs).result;
  for (let number = 0; number < 38; number++) {
    const chat = conversation(mesh, support, `order-${number}`, { user: "cleo" });
    await chat.send("Where is my order?").result;
    await chat.send(number < 4 ? lamp : "Thank you.").result;
  }

  const main = join(root, "packages", "cli", "src", "main.ts");
  const args = ["replay", "support", "--server", broker.url, "--noise", "--judge", model.model];
  const env = {
    PLEXUS_LLM_BASE_URL: provider.url,
    PLEXUS_LLM_MODEL: model.model,
    PLEXUS_LLM_PRICE: "3,15",
  };
  const all = [...NODE_ON_SOURCES, main, ...args, "--html", "replay.html"];
  await startProcess(all, { cwd, env, stdout: 1, stderr: 2 }).exited;
  const viewport = { width: 1100, height: 858 };
  const page = await browser.newPage({ viewport, colorScheme: "light" });
  await page.goto(pathToFileURL(join(cwd, "replay.html")).href);
  await page.screenshot({ path: join(root, "docs", "images", "replay.png") });
}
