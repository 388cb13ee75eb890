import { text } from "node:stream/consumers";
import { assistant, conversation, serve } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import { afterAll, beforeAll, expect, test } from "vitest";
import { z } from "zod";
import { deployment, useModels } from "../../../support/models.ts";
import type { OpenConsole, TestConsole } from "../support.ts";

const ANSWER = `## Your parcel

It is **in Lyon** &amp; arrives *soon*. See [the carrier](https://carrier.example/A7) or run \`track A7\`.

1. Packed
2. Shipped

| Item | Price |
| ---- | ----: |
| Lamp | 40.00 |

\`\`\`json
{ "order": "A7" }
\`\`\`

> <img src=x onerror=alert(1)> [Click](javascript:alert(1)) [Too](JaVa&#115;cript:alert(1))

![A map](https://tracker.example/map.png)`;

const PIXEL =
  "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mP8z8DwHwAFBQIAX8jx0gAAAABJRU5ErkJggg==";

export function conversationsPages(openConsole: OpenConsole): void {
  let t: TestConsole;
  const stubs = useModels();
  beforeAll(async () => void (t = await openConsole()), 120_000);
  afterAll(() => t.close());

  test("staff find a conversation by its feedback, and read its Markdown, feedback and progress", async () => {
    const { mesh, page } = t;
    const server = await stubs.server();
    const groups = { default: { deployments: [deployment(server)] } };
    const llm = await stubs.open({ fleet: mesh, groups });
    const finished = Promise.withResolvers<void>();
    const search = tool("search", {
      description: "Searches",
      input: z.object({}),
      async *run() {
        yield { depotsSearched: 3 };
        await finished.promise;
        return "found";
      },
    });
    await using _ = await serve(mesh, assistant("shop", { tools: [search] }), { llm });
    using ending = new DisposableStack();
    ending.defer(() => finished.resolve());
    server.next({ kind: "reply", text: ANSWER }, { kind: "status", status: 422 });
    const chat = conversation(mesh, "shop", "c1", { user: "ada", tenant: "acme" });
    const { turn } = await chat.send("Where is **my** parcel?").result;
    await chat.rename("A <b>late</b> parcel");
    await chat.setMetadata({ order: "A7" });
    await chat.feedback({ turn, rating: "down", comment: "It was not in Lyon." });
    const other = conversation(mesh, "shop", "c2", { user: "bob", tenant: "globex" });
    await expect(other.send("Do you sell lamps?").result).rejects.toThrow("422");

    await t.visit("/assistants/shop");
    const lamps = page.getByRole("row", { name: /Do you sell lamps\?.* 1 failed/ });
    await lamps.waitFor();
    await t.check("assistant-conversations");
    await page.getByLabel("Feedback", { exact: true }).selectOption("down");
    await lamps.waitFor({ state: "detached" });
    await page.getByRole("link", { name: "A <b>late</b> parcel" }).click();

    const log = page.getByRole("log");
    await log.getByRole("heading", { name: "Your parcel" }).waitFor();
    await page.getByRole("heading", { name: "A <b>late</b> parcel" }).waitFor();
    const answer = log.locator(".markdown");
    expect(await answer.locator("strong, li, td, pre").allTextContents()).toEqual([
      "in Lyon",
      "Packed",
      "Shipped",
      "Lamp",
      "40.00",
      '{ "order": "A7" }',
    ]);
    expect(await answer.textContent()).toMatch(/Lyon & arrives.*<img src=x onerror=alert\(1\)>/s);
    const links = await answer.locator("a").all();
    expect(await Promise.all(links.map((one) => one.getAttribute("href")))).toEqual([
      "https://carrier.example/A7",
      "https://tracker.example/map.png",
    ]);
    expect(await log.locator("img").count()).toBe(0);
    await log.getByText("It was not in Lyon.").waitFor();
    await t.check("assistant-markdown");

    server.next({ kind: "reply", text: "", toolCalls: [{ name: "search", input: {} }] });
    const searching = chat.send("Search again.").result;
    await log.getByText("Depots searched").waitFor();
    await t.check("assistant-progress");
    finished.resolve();
    await searching;
    await log.getByText("Depots searched").waitFor({ state: "detached" });
  });

  test("staff find a chat by user, title or id, and see its cost, its files and a refund that an edit has left out", async () => {
    const { mesh, page } = t;
    const server = await stubs.server();
    const priced = { ...deployment(server), price: { input: 1, output: 0 } };
    const llm = await stubs.open({ fleet: mesh, groups: { default: { deployments: [priced] } } });
    const input = z.object({ euros: z.number() });
    const refund = tool("refund", { description: "Pays", input, approve: true, run: () => "paid" });
    await using _ = await serve(mesh, assistant("till", { tools: [refund] }), { llm });
    const usage = { inputTokens: 1_000_000, outputTokens: 1 };
    const says = { kind: "reply", text: "Yes.", usage } as const;
    const pays = { ...says, toolCalls: [{ name: "refund", input: { euros: 120 } }] };
    await conversation(mesh, "till", "other", { user: "bob" }).send("Hello").result;
    server.next(pays, says, says, pays, says);
    const chat = conversation(mesh, "till", "c-4711", { user: "ada" });
    const { questions } = await chat.send("Refund", { id: "m" }).result;
    await chat.answer(questions[0]!.id, true, { by: "mia" }).result;
    const attachments = [
      { mediaType: "image/png", name: "lamp.png", data: PIXEL },
      { mediaType: "text/plain", name: "bill.txt", data: btoa("120 euros") },
    ];
    await chat.send("A broken lamp", { replaces: "m", attachments }).result;

    const links = page.getByRole("table").getByRole("link");
    for (const search of ["ADA", "broken", "4711"]) {
      await t.visit("/assistants/till");
      await expect.poll(() => links.count()).toBe(2);
      await page.getByLabel("Search").fill(search);
      await expect.poll(() => links.allTextContents()).toEqual(["A broken lamp c-4711"]);
    }
    await links.click();
    const paid = /refund \(Euros: 120\) ran .*, approved by mia\. Result: paid/;
    await page.getByRole("group", { name: "but not undone" }).getByText(paid).waitFor();
    await page.getByText("Total cost of all turns: $5.00").waitFor();
    await expect
      .poll(() => page.evaluate("document.querySelector('[alt=\"lamp.png\"]').naturalWidth"))
      .toBe(1);
    const [download] = await Promise.all([
      page.waitForEvent("download"),
      page.getByRole("button", { name: "Download bill.txt" }).click(),
    ]);
    expect(await text(await download.createReadStream())).toBe("120 euros");
    await t.check("assistant-activity");
    await page.getByRole("link", { name: "Answer in the inbox" }).click();
    await page.getByRole("group", { name: "Already done" }).getByText(paid).waitFor();
    await t.check("inbox-earlier-runs");
  });

  test("the card of a call that waits for the user offers only to reject it, with a reason", async () => {
    const { mesh, page } = t;
    const server = await stubs.server();
    const groups = { default: { deployments: [deployment(server)] } };
    const llm = await stubs.open({ fleet: mesh, groups });
    const pick = tool("pick", {
      description: "Asks",
      input: z.object({}),
      output: z.string(),
      by: "user",
    });
    await using _ = await serve(mesh, assistant("post", { tools: [pick] }), { llm });
    server.next({ kind: "reply", text: "", toolCalls: [{ name: "pick", input: {} }] });
    const chat = conversation(mesh, "post", "c1");
    await chat.send("Move my delivery").result;

    await t.visit("/questions?from=post");
    const card = page.getByRole("article", { name: "pick" });
    await card.getByRole("button", { name: "Reject" }).waitFor();
    expect(await card.getByRole("button").allInnerTexts()).toEqual(["Reject", "Claim", "Delegate"]);
    expect(await card.getByRole("heading").first().innerText()).toBe(
      "The user is asked to answer pick",
    );
    await card.getByLabel("Reason, if you reject").fill("It has left.");
    await card.getByRole("button", { name: "Reject" }).click();
    await expect
      .poll(async () => (await chat.history()).events.find(({ type }) => type === "answer"))
      .toMatchObject({ approved: false, reason: "It has left." });
  });

  test("staff compare an assistant's versions, and save a conversation as a test", async () => {
    const { mesh, page } = t;
    const server = await stubs.server();
    const groups = { default: { deployments: [deployment(server)] } };
    const llm = await stubs.open({ fleet: mesh, groups });
    const desk = assistant("desk", {
      version: ({ user }) => (user === "ada" ? "<b>brief</b>" : "2026-03"),
    });
    await using _ = await serve(mesh, desk, { llm });
    const [ada, bob] = ["ada", "bob"].map((user) => conversation(mesh, desk, "c1", { user }));
    server.next({ kind: "status", status: 422 });
    await expect(bob!.send("Do you sell lamps?").result).rejects.toThrow("422");
    await bob!.send("Hello").result;
    const { turn } = await ada!.send("Where is my parcel?").result;
    await ada!.feedback({ turn, rating: "up" });

    await t.visit("/assistants/desk");
    await page.getByRole("link", { name: "Versions" }).click();
    await page.getByRole("row", { name: "Version <b>brief</b> 2026-03" }).waitFor();
    await page.getByRole("row", { name: "Failed 0 of 1 0% 1 of 2 50%" }).waitFor();
    await page.getByRole("row", { name: "Rated up 1 of 1 100% –" }).waitFor();
    await t.check("assistant-versions");

    await t.visit("/assistants/desk/c1?user=ada");
    const [download] = await Promise.all([
      page.waitForEvent("download"),
      page.getByRole("button", { name: "Save as test" }).click(),
    ]);
    expect(download.suggestedFilename()).toMatch(/^desk-c1-\w+\.test\.ts$/);
    expect(await text(await download.createReadStream())).toContain(
      'chat.send("Where is my parcel?"',
    );
    await t.check("assistant-save-as-test");
  });
}
