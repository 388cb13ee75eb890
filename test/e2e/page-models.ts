// What stands in for a model when the programs of the manual run.
import { startModelServer, type ModelServer, type StubScript } from "@plexus/testing";
import { afterAll, beforeAll } from "vitest";

/** What the stub wants to call, by the tools that it is offered. */
const CALLS: Record<string, object> = {
  price: { symbol: "SPX" },
  camera: {},
  track: { order: "A7" },
};

export const forModels: StubScript = ({ messages, tools, schema }) => {
  const result = messages.slice(-1).find(({ role }) => role === "tool");
  const pictures = messages.filter(({ text }) => text.includes("image_url"));
  if (pictures.length === 2) return { kind: "reply", text: "Yes, both pictures show it." };
  if (result !== undefined) return { kind: "reply", text: result.text };

  if (messages.at(-1)?.text.startsWith("I am allergic")) {
    const fact = { text: "Is allergic to peanuts." };
    return { kind: "reply", toolCalls: [{ name: "remember", input: fact }] };
  }
  if (schema) {
    const decisions = [{ text: "Use Postgres", replaces: 0 }];
    return { kind: "reply", json: { summary: "The shop moves.", decisions } };
  }
  const [name = ""] = tools;
  const input = CALLS[name];
  return input && { kind: "reply", toolCalls: [{ name, input }] };
};

/** What the stand-in says to the messages of events. */
const REPLIES: Record<string, string> = {
  "Login fails": "This is for the accounts team.",
};

export const forAssistants: StubScript = ({ messages, tools: [name] }) => {
  const { role, text } = messages.at(-1)!;
  if (text in REPLIES) return { kind: "reply", text: REPLIES[text]! };
  if (role === "tool") return { kind: "reply", text };
  if (text.startsWith('{"context"')) return { kind: "reply", json: { reason: "Yes.", pass: true } };

  if (name === undefined || !/ order A7[.?]$/.test(text)) {
    return { kind: "reply", text: "Hello, how can I help?" };
  }
  return { kind: "reply", text: "", toolCalls: [{ name, input: { order: "A7" } }] };
};

/** Serves a model to the tests of the enclosing `describe`. @returns its address, while they run */
export function useModel(script: StubScript): () => string {
  let server: ModelServer;
  beforeAll(async () => {
    server = await startModelServer();
    server.always(script);
  });
  afterAll(() => server[Symbol.asyncDispose]());
  return () => server.url;
}
