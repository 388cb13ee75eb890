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
