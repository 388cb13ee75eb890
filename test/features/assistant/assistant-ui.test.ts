import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { getRequestListener } from "@hono/node-server";
import { assistant, chatHandler } from "@plexus/assistant";
import { sleep } from "@plexus/core";
import { convertToModelMessages, generateId, streamText, tool, type UIMessage } from "ai";
import { build } from "esbuild";
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { z } from "zod";
import { launchChromium, noBrowser, openBrowser } from "../console/support.ts";
import { useAssistants } from "../../support/assistants.ts";
import { call, say } from "../../support/chat-page.ts";

type Route = (request: Request) => Promise<Response>;

const GUIDE = readFileSync(
  new URL("../../../docs/guides/from-stream-text.md", import.meta.url),
  "utf8",
);
const ENTRY = `${/```tsx\n([^]*?)```/.exec(GUIDE)![1]!}
  import { show, usePlainRuntime } from "./browser/assistant-ui-page.jsx";
  const { messages } = await (await fetch("/api/chat/c/messages")).json();
  const page = location.pathname;
  show(() => page === "/guide" ? useStoredRuntime("c") : usePlainRuntime(messages, page === "/seen"));`;
const HTML = `<!doctype html><div id="root"></div><script type="module" src="/page.js"></script>`;
const WAIT = { timeout: 60_000 };

const rig = useAssistants(40);
const tools = {
  locate: tool({
    description: "The user's city",
    inputSchema: z.object({}),
    outputSchema: z.string(),
  }),
};
let browser: Browser;
let script: string;

function streamTextRoute(): Route {
  const model = createOpenAICompatible({ name: "stub", baseURL: rig.provider.url })("stub");
  let stored: UIMessage[] = [];
  return async (request) => {
    if (request.method === "GET") return Response.json({ messages: stored });
    const { messages: originalMessages } = (await request.json()) as { messages: UIMessage[] };
    const messages = await convertToModelMessages(originalMessages);
    return streamText({
      model,
      tools,
      messages,
      abortSignal: request.signal,
    }).toUIMessageStreamResponse({
      originalMessages,
      generateMessageId: generateId,
      onFinish: (end) => void (stored = end.messages),
    });
  };
}

async function assistantRoute(): Promise<Route> {
  const { mesh } = await rig.host(assistant("bank", { tools }));
  return chatHandler(mesh, "bank", { owner: () => ({ user: "ada" }) });
}

/** The texts of the provider's last request. */
function read(): string[] {
  const { messages } = rig.provider.calls.at(-1)!.body as {
    messages: { role: string; content: string | null }[];
  };
  return messages.flatMap(({ role, content }) =>
    role === "system" || !content ? [] : content.trim(),
  );
}

async function open(route: Route, path: string) {
  const listener = getRequestListener(
    (request) => {
      if (request.url.includes("/api/")) return route(request);
      const [kind, body] = request.url.endsWith(".js") ? ["javascript", script] : ["html", HTML];
      return new Response(body, { headers: { "content-type": `text/${kind}; charset=utf-8` } });
    },
    { overrideGlobalObjects: false },
  );
  const site = createServer((request, response) => void listener(request, response));
  await once(site.listen(0, "127.0.0.1"), "listening");
  const { page } = await openBrowser(browser);
  onTestFinished(() => page.close().finally(() => site.close().closeAllConnections()));
  await page.goto(`http://127.0.0.1:${(site.address() as AddressInfo).port}${path}`);
  const lines = async () => (await page.locator("p").allTextContents()).map((one) => one.trim());
  const idle = () => page.locator("main[aria-busy=false]").waitFor();
  async function type(text: string, field = "Message") {
    await page.getByLabel(field).fill(text);
    await page.getByLabel(field).press("Enter");
  }
  const click = (role: string, at: number, name: string) =>
    page.locator(`.${role}`).nth(at).getByText(name).click();
  return {
    page,
    lines,
    idle,
    type,
    click,
    edit: (at: number, text: string) => click("user", at, "Edit").then(() => type(text, "Change")),
    /** Checks that an action leads to these lines, and that the model has read all before its answer. */
    step: async (action: () => Promise<unknown>, ...shown: string[]) => {
      rig.provider.next(say(shown.at(-1)!));
      await action();
      await expect.poll(lines, WAIT).toEqual(shown);
      await idle();
      expect(read()).toEqual(shown.slice(0, -1));
    },
  };
}

describe.skipIf(noBrowser)("assistant-ui", { timeout: 300_000 }, () => {
  beforeAll(async () => {
    const { outputFiles } = await build({
      stdin: { contents: ENTRY, loader: "tsx", resolveDir: import.meta.dirname },
      bundle: true,
      write: false,
      minify: true,
      format: "esm",
      jsx: "automatic",
      conditions: ["plexus-source"],
    });
    script = outputFiles[0]!.text;
    browser = await launchChromium();
  }, 300_000);
  afterAll(() => browser.close());

  it.each([
    ["streamText", streamTextRoute, "/plain"],
    ["an assistant", assistantRoute, "/guide"],
  ] as const)("shows what the model reads, with %s", async (_, route, path) => {
    const { page, lines, idle, type, click, edit, step } = await open(await route(), path);
    const shown = ["Hi", "Good day."];
    await step(() => type("Hi"), ...shown);
    await step(() => type("Pay 500"), ...shown, "Pay 500", "So much?");
    await step(() => edit(1, "Pay 50"), ...shown, "Pay 50", "So little?");

    await click("user", 1, "Previous");
    shown.push("Pay 500", "So much?", "Yes");
    await step(() => type("Yes"), ...shown, "It is paid.");
    await step(() => click("assistant", 2, "Again"), ...shown, "All done.");

    await click("assistant", 2, "Previous");
    shown.push("It is paid.", "Where am I?", "Oslo", "In Norway.");
    rig.provider.next(call("locate"));
    await step(() => type("Where am I?"), ...shown);

    rig.provider.next(say("la ".repeat(5_000)));
    await type("Sing");
    await page.getByText("la la").waitFor();
    await page.getByText("Stop").click();
    await idle();
    rig.provider.next(say("As you wish."));
    await type("Enough");
    await page.getByText("As you wish.").waitFor();
    await idle();
    expect(read()).toEqual([...shown, "Sing", expect.stringMatching(/^la la/), "Enough"]);
    const all = [...read(), "As you wish."];
    await expect.poll(lines, WAIT).toEqual(all);

    await page.reload();
    await expect.poll(lines, WAIT).toEqual(all);
    await step(() => type("Bye"), ...all, "Bye", "Take care.");
    expect(rig.provider.calls).toHaveLength(10);
  });

  it("keeps a switch of branches that comes before followChat has caught up with the edit", async () => {
    const route = await assistantRoute();
    let held: PromiseWithResolvers<void> | undefined;
    const slow: Route = async (request) => {
      if (request.url.includes("/messages")) await held?.promise;
      return route(request);
    };
    const { page, lines, type, click, edit, step } = await open(slow, "/guide");
    await step(() => type("Pay 500"), "Pay 500", "So much?");
    held = Promise.withResolvers();
    await step(() => edit(0, "Pay 50"), "Pay 50", "So little?");
    await click("user", 0, "Previous");

    const caughtUp = page.waitForResponse(/\/stream/);
    held.resolve();
    await caughtUp;

    expect(await lines()).toEqual(["Pay 500", "So much?"]);
  });

  it("keeps both answers if a regeneration overtakes followChat's request to resume", async () => {
    const route = await assistantRoute();
    const [asked, posted] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const slow: Route = async (request) => {
      const isEdited = rig.provider.calls.length === 2;
      if (isEdited && request.method === "POST") {
        posted.resolve();
        await sleep(1_000); // a page that takes itself for idle would load the old answer now
      }
      const response = await route(request);
      if (isEdited && request.url.endsWith("/stream")) {
        asked.resolve();
        await posted.promise;
      }
      return response;
    };
    const { lines, type, click, edit, step } = await open(slow, "/guide");
    await step(() => type("Pay 500"), "Pay 500", "So much?");
    await step(() => edit(0, "Pay 50"), "Pay 50", "So little?");
    await asked.promise;
    await step(() => click("assistant", 0, "Again"), "Pay 50", "Are you sure?");
    await click("assistant", 0, "Previous");
    await expect.poll(lines, WAIT).toEqual(["Pay 50", "So little?"]);
  });

  it("runs a browser tool on an unchanged page, and shows an error for its edit", async () => {
    const { page, type, edit, step } = await open(await assistantRoute(), "/plain");
    rig.provider.next(call("locate"));
    await step(() => type("Where am I?"), "Where am I?", "Oslo", "In Norway.");
    await edit(0, "Who am I?");
    await page.getByRole("alert").waitFor();
    expect(rig.provider.calls).toHaveLength(2);
  });

  it("edits and switches with useChatRuntime, if it posts seenMessageIds", async () => {
    const { type, click, edit, step } = await open(await assistantRoute(), "/seen");
    await step(() => type("Pay 500"), "Pay 500", "So much?");
    await step(() => edit(0, "Pay 50"), "Pay 50", "So little?");
    await click("user", 0, "Previous");
    await step(() => click("assistant", 0, "Again"), "Pay 500", "Are you sure?");
    expect(rig.provider.calls).toHaveLength(3);
  });
});
