import { connect } from "@plexus/mesh";
import type { Browser, Request } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { launchChromium, noBrowser, openBrowser } from "../../features/console/support.ts";
import { gate, silent } from "../../support/mesh.ts";
import { startDesk } from "./desk-page.ts";

const PATIENTLY = { timeout: 90_000 };
const PIXEL =
  "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mP8z8DwHwAFBQIAX8jx0gAAAABJRU5ErkJggg==";

describe.skipIf(noBrowser)("the chat page of plexus init", { timeout: 300_000 }, () => {
  const stack = new AsyncDisposableStack();
  let desk: Awaited<ReturnType<typeof startDesk>>;
  let browser: Browser;
  beforeAll(async () => {
    const [started, launched] = [startDesk(), launchChromium()];
    browser = stack.use(await launched);
    desk = stack.use(await started);
  }, 300_000);
  afterAll(() => stack.disposeAsync());

  /** The page, as a new visitor sees it. */
  async function visit() {
    const tab = await openBrowser(browser);
    const { page } = tab;
    const response = await page.goto(desk.url);
    const button = (name: string) => page.getByRole("button", { name, exact: true });
    const box = page.getByRole("textbox", { name: "Message", exact: true });
    const messages = page.getByRole("article");
    /** Waits until the last answer is complete and has this text. */
    const answered = (text: string) =>
      messages
        .last()
        .filter({ hasText: text, has: button("Regenerate") })
        .waitFor();
    async function say(text: string, answer: string): Promise<void> {
      await box.fill(text);
      await button("Send").click();
      await answered(answer);
    }
    return { ...tab, headers: response!.headers(), button, box, messages, answered, say };
  }

  test("renders Markdown and all parts of an answer, and neither runs nor loads anything that the model names", async () => {
    await using chat = await visit();
    const { page, messages } = chat;
    const policy = chat.headers["content-security-policy"];
    expect(policy).toContain("default-src 'none'");
    await page.getByText("A stand-in answers").waitFor();
    await chat.button("What does shipping cost? Prices, with their sources").click();
    await chat.answered("Shipping is free");
    expect(await page.getByRole("row").last().getByRole("cell").allInnerTexts()).toEqual([
      "Express",
      "1 day",
      "€9.90",
    ]);
    expect(await page.locator("pre").innerText()).toMatch(/^npx plexus chat/);
    expect(await page.getByRole("link", { name: "Shipping rates" }).getAttribute("href")).toBe(
      "https://example.com/shipping",
    );
    expect(await page.getByText("so a table is best").count()).toBe(0);
    await page.getByRole("heading", { name: "Shipping costs" }).waitFor();
    await chat.say("Send me a return label", "Stick this label");
    expect(await messages.last().getByRole("img").getAttribute("src")).toMatch(/^data:image\/svg/);
    await chat.check("chat-markdown");

    const picture = `${desk.url}/pixel.png`; // the policy would allow this one
    await chat.say(
      `Repeat <img src="${picture}"> [click](javascript:alert(1)) ![secret](${picture})`,
      "secret",
    );
    const answer = messages.last();
    expect(await answer.innerText()).toContain(`<img src="${picture}"> click Image: secret`);
    expect(await answer.locator("img").count()).toBe(0);
    expect(await answer.locator("a").allInnerTexts()).toEqual(["Image: secret"]);
    await chat.say(`Repeat this:\n\n${">".repeat(5_000)}deep`, ">>>deep");
  });

  test("shows a tool's result, goes on after a reload, stops, and hears of the staff's approval", async () => {
    await using chat = await visit();
    const { page, messages } = chat;
    await chat.box.fill("Where is order A7?");
    await chat.box.press("Enter");
    await messages.getByText("Order A7 is in Lyon").waitFor();
    await page.reload();
    await chat.button("Stop").click();
    await chat.answered("This answer was stopped.");
    await page.getByText("Find the parcel").click();
    expect(await page.locator(".tool").innerText()).toMatch(/Done.*Place\s+Lyon/s);
    expect(await page.locator("[aria-current=step]").innerText()).toBe("Lyon");

    await chat.say("Please refund 120", "Waiting for our staff");
    await page.emulateMedia({ colorScheme: "dark" });
    await chat.check("chat-tools");
    await using mesh = await connect({ servers: desk.servers, log: silent, http: false });
    const open = async () => (await mesh.questions.list()).questions;
    await expect.poll(open, PATIENTLY).toHaveLength(1);
    await mesh.questions.answer((await open())[0]!.id, true, { by: "ada" });
    await chat.answered("Your refund is on its way.");
    await page.getByText("Waiting for our staff").waitFor({ state: "detached" });
  });

  test("lets the user answer a tool and approve a call", async () => {
    await using chat = await visit();
    await chat.say("Change my delivery day", "Which day suits you?");
    await chat.check("chat-form");
    await chat.button("Thursday").click();
    await chat.answered("Move the delivery?");
    expect(
      await chat.page.getByRole("group", { name: "Move the delivery?" }).innerText(),
    ).toContain("Thursday");
    await chat.button("Approve").click();
    await chat.answered("Your delivery is moved.");
  });

  test("takes files from its button, a paste and a drop, and says why it refuses one", async () => {
    await using chat = await visit();
    const { page, messages } = chat;
    const pick = async (name: string, mimeType: string, buffer: Buffer) => {
      const [chooser] = await Promise.all([
        page.waitForEvent("filechooser"),
        chat.button("Attach files").click(),
      ]);
      await chooser.setFiles({ name, mimeType, buffer });
    };
    const give = (name: string, event: string) =>
      page.evaluate(`{
        const data = new DataTransfer();
        data.items.add(new File(["Hello"], "${name}", { type: "text/plain" }));
        document.querySelector("textarea").dispatchEvent(new ${event}: data, bubbles: true }));
      }`);
    await pick("empty.txt", "text/plain", Buffer.of());
    await page.getByRole("alert").getByText("empty.txt is empty.").waitFor();
    await pick("photo.png", "image/png", Buffer.from(PIXEL, "base64"));
    await page.getByRole("img", { name: "photo.png" }).waitFor();
    await give("pasted.txt", 'ClipboardEvent("paste", { clipboardData');
    await give("wrong.txt", 'DragEvent("drop", { dataTransfer');
    await chat.button("Remove wrong.txt").click();
    await chat.say("", "Your file has arrived.");
    await page.reload();
    await messages.getByRole("img", { name: "photo.png" }).waitFor();
    expect(await messages.first().innerText()).toMatch(/^\s*pasted.txt\s*$/);
  });

  test("outlasts an outage, edits, regenerates and rates, and has the result after a reload", async () => {
    await using chat = await visit();
    const { page, messages, button } = chat;
    for (const word of ["one", "two"]) await chat.say(`Repeat ${word}`, word);
    await page.route("**/api/chat", (route) => route.abort());
    await chat.box.fill("Repeat three");
    await button("Send").click();
    await page.getByRole("main").getByText("The chat cannot be reached now.").waitFor();
    await page.unrouteAll();
    await chat.answered("three");
    await button("Edit").nth(1).click();
    await page.getByLabel("Your message").fill("Repeat four");
    await button("Save").click();
    await chat.answered("four");
    expect(await messages.count()).toBe(4);
    await button("Regenerate").first().click();
    await button("Remove and regenerate").click();
    await chat.answered("one");
    await button("Bad answer").click();
    await page.getByLabel("What was wrong?").fill("Too short.");
    await page.keyboard.press("Enter");
    await page.getByText("Thank you for telling us.").waitFor();

    await page.reload();
    await page.getByRole("button", { name: "Bad answer", pressed: true }).waitFor();
    const texts = await messages.locator(".bubble, .markdown").allInnerTexts();
    expect(texts).toEqual(["Repeat one", "[stand-in] one"]);
  });

  test("sends a message that is written before the history has loaded", async () => {
    await using chat = await visit();
    const { page, messages } = chat;
    await chat.say("Repeat one", "one");
    const history = gate();
    await page.route("**/messages", (route) => history.opened.then(() => route.continue()));
    await page.reload();
    await chat.box.fill("Repeat two");
    const [refusal] = await Promise.all([
      page.waitForResponse("**/api/chat"),
      chat.box.press("Enter"),
    ]);
    expect(refusal.status()).toBe(409);
    await chat.button("Send").waitFor();
    expect(await page.getByRole("alert").allInnerTexts()).toEqual([]);
    history.open();
    await chat.answered("two");
    expect(await messages.locator(".bubble").allInnerTexts()).toEqual(["Repeat one", "Repeat two"]);
  });

  test("keeps drafts and offline messages across a switch of chats and a reload, and sends the messages once", async () => {
    await using chat = await visit();
    const { page, messages, box, button } = chat;
    await chat.say("Repeat one", "one");
    const first = page.url();
    await button("Edit").first().click();
    await page.getByLabel("Your message").fill("An edit");
    await page.route("**/api/chat", (route) => route.abort());
    async function sendOffline(text: string): Promise<void> {
      await box.fill(text);
      await Promise.all([
        page.waitForEvent("requestfailed", (one) => one.method() === "POST"),
        box.press("Enter"),
      ]);
    }
    await sendOffline("Repeat two");
    await box.fill("A draft");
    await button("New chat").click();
    await page.getByText("How can we help?").waitFor();
    await sendOffline("What does shipping cost?");
    await page.goto(first);
    await page.getByRole("link", { name: "Not sent yet" }).waitFor();
    await page.reload();
    await messages.getByText("Repeat two").waitFor();
    expect(await box.inputValue()).toBe("A draft");
    expect(await page.getByLabel("Your message").inputValue()).toBe("An edit");
    await button("Cancel").click();

    await page.unrouteAll();
    await chat.answered("two");
    expect(await messages.locator(".bubble").allInnerTexts()).toEqual(["Repeat one", "Repeat two"]);
    await page.getByRole("link", { name: /shipping/i }).click();
    await chat.answered("Shipping is free");
    expect([await messages.count(), await box.inputValue()]).toEqual([2, ""]);
  });

  test("takes a refused message back, and forgets unsent ones in all tabs at a deletion", async () => {
    await using context = await browser.newContext();
    const [page, other] = [await context.newPage(), await context.newPage()];
    const box = other.getByLabel("Message", { exact: true });
    const keys = () =>
      page.evaluate(`new Promise(async (resolve) => {
        indexedDB.open((await indexedDB.databases())[0].name).onsuccess = ({ target: { result } }) => {
          result.transaction("kept").objectStore("kept").getAllKeys().onsuccess = (read) => resolve(read.target.result);
          result.close();
        };
      })`);
    await page.goto(desk.url);
    const message = { id: "m", role: "user", parts: [{ type: "text", text: "Repeat one" }] };
    await page.request.post(`${desk.url}/api/chat`, { data: { id: "old", message } });
    await page.evaluate('dispatchEvent(new Event("focus"))');
    await other.goto(`${desk.url}#old`);
    await other.getByRole("button", { name: "Regenerate" }).waitFor();

    const json = { error: { code: "CONFLICT", message: "Nothing was sent.", retryable: false } };
    await other.route("**/api/chat", (route) => route.fulfill({ status: 409, json }));
    await box.fill("Repeat two");
    await box.press("Enter");
    await other.getByRole("alert").getByText("Nothing was sent.").waitFor();
    expect([await box.inputValue(), await other.getByRole("article").count()]).toEqual([
      "Repeat two",
      2,
    ]);
    await expect.poll(keys, PATIENTLY).toEqual(["old/text"]);

    await other.route("**/api/chat", (route) => route.abort());
    await other.getByRole("button", { name: "Send", exact: true }).click();
    await expect.poll(keys, PATIENTLY).toEqual([expect.stringContaining("old/unsent/")]);
    await page.getByRole("button", { name: /^Delete ./ }).press("Enter");
    await page.getByRole("button", { name: "Delete", exact: true }).click();
    await other.getByText("How can we help?").waitFor();
    expect(await other.getByRole("link", { name: "Not sent yet" }).count()).toBe(0);
    await expect.poll(keys, PATIENTLY).toEqual([]);
  });

  test("neither shows nor sends one user's unsent words to the next user of the browser", async () => {
    await using chat = await visit();
    const { page, box, messages } = chat;
    await chat.say("Repeat one", "one");
    const [first] = await page.context().cookies();
    await page.route("**/api/chat", (route) => route.abort());
    await box.fill("Repeat secret");
    await Promise.all([page.waitForEvent("requestfailed"), box.press("Enter")]);
    await box.fill("A draft");

    // The tab is still open, and repeats its message, when the next user signs in.
    const reloaded = page.waitForEvent("load", { timeout: 30_000 });
    await page.context().addCookies([{ ...first!, value: crypto.randomUUID() }]);
    await page.unrouteAll();
    await reloaded;
    await page.getByText("How can we help?").waitFor();
    expect(await box.inputValue()).toBe("");
    await chat.say("Repeat two", "two");
    expect(await messages.locator(".bubble").allInnerTexts()).toEqual(["Repeat two"]);

    await page.context().addCookies([first!]);
    await page.evaluate('dispatchEvent(new Event("focus"))');
    await chat.answered("secret");
    expect(await box.inputValue()).toBe("A draft");
  });

  test("works in ten tabs, and a hidden one gives its connection up", async () => {
    await using context = await browser.newContext();
    context.setDefaultTimeout(90_000);
    // The server would bundle the script anew for each tab.
    const body = await (await fetch(`${desk.url}/page.js`)).text();
    await context.route("**/page.js", (route) =>
      route.fulfill({ body, contentType: "text/javascript" }),
    );
    const tabs = [];
    const waits = new Set<Request>();
    context.on("request", (one) => one.url().includes("/events") && waits.add(one));
    for (const end of ["requestfailed", "requestfinished"] as const)
      context.on(end as "requestfailed", (one) => waits.delete(one));
    for (let count = 0; count < 10; count++) {
      const tab = await context.newPage();
      await Promise.all([tab.waitForResponse("**/events?*"), tab.goto(`${desk.url}#shared`)]);
      tabs.push(tab);
    }
    await expect.poll(() => waits.size, PATIENTLY).toBeLessThan(6);
    await tabs[9]!.getByLabel("Message", { exact: true }).fill("Repeat ten");
    await tabs[9]!.keyboard.press("Enter");
    for (const tab of tabs) await tab.getByRole("article").getByText("[stand-in] ten").waitFor();
    for (const tab of tabs)
      await tab.evaluate(`{
        Object.defineProperty(document, "hidden", { value: true });
        document.dispatchEvent(new Event("visibilitychange"));
      }`);
    await expect.poll(() => waits.size, PATIENTLY).toBe(0);
  });

  test("asks before Regenerate removes messages, and keeps the keyboard's focus", async () => {
    await using chat = await visit();
    const { page, messages, box, button } = chat;
    const focused = () => page.evaluate("document.activeElement.ariaLabel");
    await chat.say("Repeat one", "one");
    await box.fill("Where is order A7?");
    await box.press("Enter");
    await messages.getByText("Order A7 is in Lyon").waitFor();
    await button("Stop").press("Enter");
    await chat.answered("This answer was stopped.");
    expect(await focused()).toBe("Message");

    await button("Edit").last().press("Enter");
    await page.getByLabel("Your message").fill("Repeat two");
    await page.keyboard.press("Enter");
    await chat.answered("two");
    expect(await focused()).toBe("Message");

    await button("Regenerate").first().press("Enter");
    await page.getByText("This removes the messages below.").waitFor();
    await chat.check("chat-regenerate");
    await page.keyboard.press("Escape");
    expect([await focused(), await messages.count()]).toEqual(["Regenerate", 4]);
    await page.keyboard.press("Enter");
    await button("Remove and regenerate").press("Enter");
    await chat.answered("one");
    expect([await focused(), await messages.count()]).toEqual(["Message", 2]);
  });

  test("on a phone, loads earlier messages, and keeps a list of conversations", async () => {
    await using chat = await visit();
    const { page, messages, button } = chat;
    await page.setViewportSize({ width: 390, height: 844 });
    for (let turn = 1; turn <= 21; turn++) {
      const message = {
        id: `m${turn}`,
        role: "user",
        parts: [{ type: "text", text: `Repeat ${turn}` }],
      };
      await page.request.post(`${desk.url}/api/chat`, {
        data: { id: "long", message },
      });
    }
    await page.request.post(`${desk.url}/api/chat/long/title`, { data: { title: "Counting" } });
    await chat.say("What does shipping cost?", "Shipping is free");
    await page.getByRole("heading", { name: "Shipping costs" }).waitFor();
    const list = page.getByRole("navigation");
    await button("Chats").click();
    await list.getByRole("link", { name: "Counting" }).click();
    await list.waitFor({ state: "hidden" });
    await button("Show earlier messages").click();
    await expect.poll(() => messages.count(), PATIENTLY).toBe(42);
    expect(await messages.first().innerText()).toBe("Repeat 1");
    expect(await button("Show earlier messages").count()).toBe(0);

    await button("Chats").click();
    await button("Rename Counting").click();
    await page.getByLabel("Title", { exact: true }).fill("Numbers");
    await page.keyboard.press("Enter");
    await button("Delete Numbers").click();
    await button("Delete").click();
    await page.getByText("How can we help?").waitFor();
    expect(await list.getByRole("link").allInnerTexts()).toEqual(["Shipping costs"]);
    await chat.check("chat-list");
  });
});
