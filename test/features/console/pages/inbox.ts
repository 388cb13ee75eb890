import { assistant, conversation, serve } from "@plexus/assistant";
import { agent } from "@plexus/core";
import { tool } from "@plexus/llm";
import { hostGraph } from "@plexus/workflow";
import { afterAll, beforeAll, expect, test } from "vitest";
import { z } from "zod";
import { askRefund, refund } from "../../inbox/support.ts";
import { deployment, useModels } from "../../../support/models.ts";
import type { OpenConsole, TestConsole } from "../support.ts";

export function inboxPages(openConsole: OpenConsole): void {
  let t: TestConsole;
  const stubs = useModels();
  beforeAll(async () => void (t = await openConsole()), 120_000);
  afterAll(() => t.close());
  const card = (name: string) => t.page.getByRole("article", { name });
  const press = (question: string, name: string) =>
    card(question).getByRole("button", { name, exact: true }).last().click();

  test("a person approves with one click, fills a form, delegates, takes over, and finds the answers", async () => {
    const { mesh, page } = t;
    await hostGraph(mesh, refund);
    const opinions = [
      { analyst: "trend", agrees: true, why: "The price is <b>above</b> its average." },
    ];
    const order = await mesh.questions.post(
      { question: "Buy 70 SPX for $98,000?", order: "o-1", limitPrice: 1400, opinions },
      {
        from: "desk",
        expires: "2h",
        schema: z.object({ order: z.string(), approved: z.boolean(), by: z.string() }),
      },
    );
    await askRefund(mesh, "r-1");
    await t.visit("/questions");
    await page.getByText("<b>above</b>").waitFor();
    // On a phone, with the end of a question just out of view, its buttons stay below it.
    await page.setViewportSize({ width: 360, height: 400 });
    const words = card("Buy").getByText("<b>above</b>");
    await words.evaluate((element: object) =>
      (element as { scrollIntoView(options: object): void }).scrollIntoView({ block: "end" }),
    );
    const text = (await words.boundingBox())!;
    const button = await card("Buy").getByRole("button", { name: "Approve" }).boundingBox();
    expect(button!.y).toBeGreaterThanOrEqual(text.y + text.height);
    await page.setViewportSize({ width: 1440, height: 900 });
    await press("Refund", "Approve");
    expect(
      await card("Refund").getByRole("link", { name: "what led to this" }).getAttribute("href"),
    ).toBe("#/why/r-1?graph=refund");
    await card("How much").locator("input").fill("41");
    await press("How much", "Send answer");
    await page.getByRole("alert").getByText("more than was asked").waitFor();
    await t.check("inbox");
    await press("Buy", "Delegate");
    await page.getByRole("dialog").getByRole("textbox").fill("bob");
    await press("Buy", "Delegate");
    await t.confirm("Take over");
    await press("Buy", "Reject");
    const { answer, by } = await mesh.questions.wait(order.id);
    expect(answer).toEqual({ order: "o-1", approved: false, by });
    await page.getByRole("link", { name: "Answered" }).click();
    await page.getByRole("row", { name: /Buy 70.*rejected/ }).waitFor();
    await t.check("inbox-answered");
  });

  test("a card shows direction overrides as codes, and records a number as it was meant or not at all", async () => {
    const { mesh, page } = t;
    const { id } = await mesh.questions.post(
      { question: "Pay \u202E0001\u202C?", "to\u2067": [{ file: "a\u202Efdp.exe" }] },
      { schema: z.object({ euros: z.number() }) },
    );
    await t.visit("/questions");
    await page.getByRole("heading", { name: String.raw`Pay \u202e0001\u202c?` }).waitFor();
    const shown = await card("Pay").textContent();
    expect(shown).toContain(String.raw`a\u202efdp.exe`);
    expect(shown).not.toMatch(/\p{Bidi_Control}/u);
    const euros = card("Pay").getByLabel("euros");
    for (const refused of ["1,250", "9007199254740993"]) {
      await euros.fill(refused);
      await press("Pay", "Send answer");
      expect(await card("Pay").locator("input:invalid").count()).toBe(1);
    }
    await euros.clear();
    await euros.pressSequentially("7,25");
    await press("Pay", "Send answer");
    expect((await mesh.questions.wait(id)).answer).toEqual({ euros: 7.25 });
  });

  test("an operator reads a prompt, raises an exhausted budget and closes a breaker", async () => {
    const { mesh, page } = t;
    const server = await stubs.server();
    const models = await stubs.open({
      fleet: mesh,
      groups: { default: { deployments: [deployment(server)], attempts: 1 } },
      budgets: { mesh: { usd: 0.005 } },
      calls: { content: true, redact: ["emails"] },
    });
    const outcome = () =>
      models.generate("writer", "Go on.").then(
        () => "ok",
        (error: { code: string }) => error.code,
      );
    await models.generate("triage", {
      system: "Sort tickets.",
      prompt: "ada@example.com wants a refund.",
      maxTokens: 50,
    });
    expect(await outcome()).toBe("BUDGET_EXCEEDED");
    await t.visit("/models");
    await page.getByRole("row", { name: "BUDGET_EXCEEDED" }).waitFor();
    await t.check("models");
    await page.getByRole("row", { name: "triage" }).getByRole("link").click();
    await page.getByRole("group", { name: "user" }).getByText("[hidden] wants a refund.").waitFor();
    await t.check("models-call");
    await t.visit("/models?tab=budgets");
    await page.getByText("exhausted").waitFor();
    await t.check("models-budgets");
    await page.getByRole("button", { name: "Change limit" }).click();
    await page.getByLabel("US dollars").fill("5.000");
    await page.keyboard.press("Enter");
    await page.getByRole("dialog").getByText("can be read in two ways").waitFor();
    await page.getByLabel("US dollars").fill("5,50");
    await page.keyboard.press("Enter");
    await page.getByText("exhausted").waitFor({ state: "detached" });
    await expect.poll(outcome).toBe("ok");
    server.always({ kind: "status", status: 500 });
    await expect.poll(outcome, { interval: 1, timeout: 20_000 }).toBe("BREAKER_OPEN");
    server.always({ kind: "reply" });
    await t.visit("/models?tab=breakers");
    await t.confirm("Close breaker");
    await page.getByRole("row", { name: "closed" }).waitFor();
    await expect.poll(outcome).toBe("ok");
  });

  test("an operator chats with an assistant over a reload, stops, regenerates, and reads a customer's turn", async () => {
    const { mesh, page } = t;
    const server = await stubs.server();
    const llm = await stubs.open({
      fleet: mesh,
      groups: { default: { deployments: [deployment(server, { timeout: "3m" })] } },
      calls: { content: true },
    });
    const input = z.object({ order: z.string() });
    const tools = [
      tool("track", { description: "Finds", input, run: ({ order }) => `${order} is in Lyon` }),
      tool("repay", { description: "Pays", input, approve: true, run: () => "paid" }),
    ];
    await using _ = await serve(mesh, assistant("shop", { instructions: "Be kind.", tools }), {
      llm,
    });
    const capabilities = { send: { input: z.string(), output: z.string() } };
    await mesh.host(agent("assistant-manager", { capabilities }), { send: (said) => said });
    const log = page.getByRole("log");
    const see = (words: string | RegExp) => log.getByText(words, { exact: true }).waitFor();
    const click = (name: string) => page.getByRole("button", { name, exact: true }).click();

    await t.visit("/assistants");
    await page.getByRole("link", { name: "shop" }).waitFor();
    expect(await page.getByRole("button", { name: "New chat" }).count()).toBe(1);
    await click("New chat");
    // The model falls silent after its first word.
    server.next({ kind: "stall", afterChunks: 2 }, { kind: "reply", text: "Good day." });
    await page.getByLabel("Message").fill("<i>Hello</i>");
    await page.keyboard.press("Enter");
    const bubbles = log.locator(".agents-turn");
    await bubbles.nth(1).filter({ hasNotText: "…" }).waitFor();
    const said = await bubbles.allTextContents();
    expect(said).toEqual(["User: <i>Hello</i>", expect.stringMatching(/\w/)]);
    await page.reload();
    await bubbles.nth(1).filter({ hasNotText: "…" }).waitFor();
    expect(await bubbles.allTextContents()).toEqual(said);
    await click("Stop");
    await see("stopped");
    expect(await bubbles.allTextContents()).toEqual(said);
    await click("Regenerate");
    await see("Good day.");
    await see("regenerated");

    const toolCalls = ["track", "repay"].map((name) => ({ name, input: { order: "A7" } }));
    server.next({ kind: "reply", text: "", toolCalls }, { kind: "reply", text: "I have asked." });
    const chat = conversation(mesh, "shop", "c/1", { user: "ada", tenant: "acme" });
    await chat.send("Repay A7.").result;
    await t.visit("/assistants/shop");
    await page.getByRole("row", { name: "c/1 ada acme waiting" }).getByRole("link").click();
    await log.getByText(/^Tool track/).click();
    await see("A7 is in Lyon");
    await card("repay").getByText("waiting").waitFor();
    await log.getByText(/tokens in, \d+ out · \$0\.\d+ · [\d.]+ m?s/).click();
    await see("Prompt of call 2");
    await t.check("assistant-chat");
    await log.getByRole("link", { name: "Prompt of call 1" }).click();
    await page.getByRole("group", { name: "system" }).getByText("Be kind.").waitFor();
    await page.getByRole("link", { name: "c/1" }).click();
    server.next({ kind: "reply", text: "", toolCalls }, { kind: "reply", text: "Asked, too." });
    await conversation(mesh, "shop", "c/1", { user: "bob", tenant: "acme" }).send("Mine.").result;
    await log.getByRole("link", { name: "Answer in the inbox" }).click();
    await page.getByText("customer ada").waitFor();
    expect(await page.getByText("customer bob").count()).toBe(0);
    await press("repay", "Approve");
    await page.getByText("Your answer is recorded.").waitFor();
    await page.getByRole("link", { name: "conversation c/1" }).click();
    await log.getByText("approved", { exact: true }).waitFor();
    await log.getByText(/^Tool repay/).waitFor();
  });
}
