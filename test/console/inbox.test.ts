import { hostGraph } from "@plexus/workflow";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { z } from "zod";
import { askRefund, refund } from "../inbox/support.ts";
import { deployment, useModels } from "../support/models.ts";
import { noBrowser, openConsole, type TestConsole } from "./support.ts";

describe.skipIf(noBrowser)("Inbox and Models", { timeout: 180_000 }, () => {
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
    await words.evaluate((element) => element.scrollIntoView({ block: "end" }));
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
    await page.getByLabel("US dollars").fill("5");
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
});
