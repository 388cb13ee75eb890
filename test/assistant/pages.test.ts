import { startModelServer, type ModelServer } from "@plexus/testing";
import { afterAll, beforeAll, describe } from "vitest";
import { testPage } from "../support/page.ts";

let server: ModelServer;

beforeAll(async () => {
  server = await startModelServer();
  server.always(({ messages, tools: [name] }) => {
    const { role, text } = messages.at(-1)!;
    if (role === "tool") return { kind: "reply", text: JSON.parse(text) };
    if (name === undefined || !/ order A7[.?]$/.test(text)) {
      return { kind: "reply", text: "Hello, how can I help?" };
    }
    return { kind: "reply", text: "", toolCalls: [{ name, input: { order: "A7" } }] };
  });
});

afterAll(() => server[Symbol.asyncDispose]());

const env = () => ({ PLEXUS_LLM_BASE_URL: server.url, PLEXUS_LLM_MODEL: "stub-model" });

describe("the page about assistants", () => {
  testPage("docs/guides/assistants.md", 2, { env });
});

describe("the page about conversations", () => {
  testPage("docs/guides/conversations.md", 2, { env });
});
