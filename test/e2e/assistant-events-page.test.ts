import { startModelServer, type ModelServer } from "@plexus/testing";
import { afterAll, beforeAll } from "vitest";
import { testPage } from "../support/page.ts";

let server: ModelServer;

const REPLIES: Record<string, string> = {
  "Login fails": "This is for the accounts team.",
  "A7 is late.": "I am sorry, your order is late.",
  "How were yesterday's sales?": "Sales rose by 4 percent.",
};

beforeAll(async () => {
  server = await startModelServer();
  server.always(({ messages }) => ({ kind: "reply", text: REPLIES[messages.at(-1)!.text] ?? "?" }));
});

afterAll(() => server[Symbol.asyncDispose]());

testPage("docs/guides/assistant-events.md", 3, {
  env: () => ({
    PLEXUS_LLM_BASE_URL: server.url,
    PLEXUS_LLM_MODEL: "stub-model",
    PLEXUS_LLM_API_KEY: "key",
    PLEXUS_LLM_PROVIDER: "openai-compatible",
    GITHUB_WEBHOOK_SECRET: "a secret of this test",
  }),
});
