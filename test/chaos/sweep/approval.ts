// A customer's chat page asks for a refund. Its host is drained, and then the staff approve.
import { isDeepStrictEqual } from "node:util";
import { Chat } from "@ai-sdk/react";
import { assistant, chatHandler, conversation, serve } from "@plexus/assistant";
import { followChat } from "@plexus/assistant/browser";
import { openModels, tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { startModelServer } from "@plexus/testing";
import { DefaultChatTransport, isToolUIPart, type UIMessage } from "ai";
import { z } from "zod";
import { type Process, type Run } from "./run.ts";

const API = "http://shop.invalid/chat";
const USER = { user: "ada" };
const ITEM = "a1";

export async function approval(run: Run, auditor: Mesh): Promise<void> {
  const provider = run.owned.use(await startModelServer());
  provider.always(({ messages }) =>
    messages.at(-1)?.text === "Refund it."
      ? { kind: "reply", text: "", toolCalls: [{ name: "refund", input: {} }] }
      : { kind: "reply", text: "Noted." },
  );
  const program = async (process: Process) => {
    const refund = tool("refund", {
      description: "Refunds the order",
      input: z.object({}),
      approve: true,
      run: (_, { key }) => process.ledger.ran(ITEM, key),
    });
    const model = { model: "stub", baseUrl: provider.url, price: { input: 1, output: 1 } };
    const llm = process.owned.use(await openModels({ fleet: process.mesh, model }));
    const options = { llm, drainTimeout: "1s" } as const;
    await serve(
      process.mesh,
      assistant("desk", { tools: [refund], show: { outputs: true } }),
      options,
    );
  };
  const old = await (await run.start("old", program)).current;

  // The page's server has no faults, so that the page shows what is stored.
  const handler = chatHandler(auditor, "desk", { owner: () => USER });
  const fetch: typeof globalThis.fetch = (url, init) => handler(new Request(url, init));
  const load = async (): Promise<UIMessage[] | undefined> => {
    const response = await fetch(`${API}/c/messages`);
    return response.ok ? ((await response.json()) as Chat<UIMessage>).messages : undefined;
  };
  const page = new Chat({ id: "c", transport: new DefaultChatTransport({ api: API, fetch }) });
  const onError = ({ message }: Error) => run.log.push(`page: ${message}`);
  run.owned.defer(followChat(page, { api: API, fetch, onError }));
  const chat = conversation(auditor, "desk", "c", USER);
  const [question] = (await chat.send("Refund it.").result).questions;
  run.ledger.accepted({ customer: "a", item: ITEM });

  await run.start("host", program);
  const staff = await run.start("staff");
  /** What any reader has been told, a page that loads afterwards must know too. */
  const read = async (signal: AbortSignal): Promise<void> => {
    for await (const { type } of chat.follow({ signal })) {
      if (type !== "answer") continue;
      const isWaiting = callsOf((await load()) ?? []).some(({ labels }) => labels["waitingFor"]);
      if (isWaiting) run.ledger.problems.push("a page shows an answered call as waiting");
    }
  };
  const reading = run.owned.adopt(new AbortController(), (one) => one.abort());
  read(reading.signal).catch(onError);
  run.begin();
  await Promise.race([old.mesh.close(), old.killed]);
  await run.command(staff, async (mesh) => {
    await conversation(mesh, "desk", "c", USER).answer(question!.id, true, { by: "bob" }).result;
  });

  await run.until("the page to show the outcome", async () => {
    const shown = callsOf(page.messages);
    run.log.push(`page: ${page.status} ${page.error?.message ?? ""} ${JSON.stringify(shown)}`);
    for (const call of shown) if (call.output) run.ledger.recorded(ITEM, call.output);
    return page.status === "ready" && shown.some((call) => call.output !== undefined);
  });
  await run.until("the page to show what a reload shows", async () => {
    const stored = await load();
    return stored !== undefined && isDeepStrictEqual(callsOf(stored), callsOf(page.messages));
  });
  await run.until("the history", async () => {
    const history = await chat.history().catch(() => undefined);
    for (const event of history?.events ?? [])
      if (event.type === "tool-result" && event.question) run.ledger.receipts.push(ITEM);
    return history !== undefined;
  });
}

/** What a page shows of each call of a tool. */
function callsOf(messages: readonly UIMessage[]) {
  return messages
    .flatMap(({ parts }) => parts.filter(isToolUIPart))
    .map(({ state, output, toolMetadata }) => ({ state, output, labels: { ...toolMetadata } }));
}
