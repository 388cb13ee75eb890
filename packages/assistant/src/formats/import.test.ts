import { expect, it } from "vitest";
import { exported } from "./export.ts";
import { importText, importedEntries } from "./import.ts";

const entriesOf = (messages: unknown[]) =>
  importedEntries(JSON.parse(importText(messages)) as unknown[]);
const resultsOf = (messages: unknown[]) =>
  entriesOf(messages).filter(({ type }) => type === "tool-result");
const user = { role: "user", content: "Tides?" };
const named = (id: string) => ({ toolCallId: id, toolName: "tide" });
const call = (id: string, more = {}) => ({
  type: "tool-call",
  ...named(id),
  input: { id },
  ...more,
});
const result = (id: string, type: string, value: unknown) => ({
  type: "tool-result",
  ...named(id),
  output: { type, value },
});

it("reads a fine-tuning file with weights, function calls and empty columns, and exports it unchanged", () => {
  const messages = [
    { ...user, tool_calls: null },
    { role: "assistant", weight: 0, function_call: { name: "tide", arguments: '{"at":"Brest"}' } },
    { role: "function", name: "tide", content: "low" },
    { role: "assistant", weight: 1, content: "Low." },
  ];
  expect(resultsOf(messages)).toMatchObject([{ call: { input: { at: "Brest" } }, output: "low" }]);
  expect(exported(entriesOf(messages), "openai")).toEqual(messages);
});

it("gives each call of ModelMessages its own outcome", () => {
  const search = [call("p", { providerExecuted: true }), result("p", "json", [])];
  const request = { type: "tool-approval-request", approvalId: "q", toolCallId: "c" };
  const denial = {
    type: "tool-approval-response",
    approvalId: "q",
    approved: false,
    reason: "Fog",
  };
  const messages = [
    user,
    { role: "assistant", content: [call("a")] },
    { role: "assistant", content: [...search, call("a"), call("b"), call("c"), request] },
    {
      role: "tool",
      content: [result("b", "error-text", "No gauge"), result("a", "json", { m: 4 }), denial],
    },
  ];
  expect(resultsOf(messages)).toMatchObject([
    { failed: true, output: expect.stringContaining("without a result") as string },
    { output: { m: 4 } },
    { failed: true, output: "No gauge" },
    { failed: true, approval: { approved: false, reason: "Fog" } },
  ]);
});

it("keeps the bytes of a ModelMessage's file", () => {
  const file = { type: "file", mediaType: "text/plain", data: Buffer.from("ebb") };
  expect(entriesOf([{ role: "user", content: [file] }])[0]).toMatchObject({
    attachments: [{ data: btoa("ebb") }],
  });
});

it.each([
  [{ role: "tool", content: [result("a", "text", "")] }, "messages.1.content.0: No call waits"],
  [{ role: "function", name: "tide", content: "" }, "messages.1: No call waits"],
])("names a result without a call", (message, problem) => {
  expect(() => entriesOf([user, message])).toThrow(problem);
});

it("the empty text parts of a reply in OpenAI's format add no line breaks", () => {
  const content = ["", "Yes.", ""].map((text) => ({ type: "text", text }));
  const entries = importedEntries([{ role: "assistant", content, refusal: "No more." }]);
  expect(entries).toContainEqual(expect.objectContaining({ text: "Yes.\nNo more." }));
});
