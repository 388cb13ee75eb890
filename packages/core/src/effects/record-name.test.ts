import { expect, it } from "vitest";
import {
  RECORDS,
  agentNames,
  answerName,
  enclosingIds,
  gateName,
  loopEffectOf,
  loopNames,
  loopRecordOf,
  noteId,
  partSuffix,
  readEffectId,
  readName,
  readPart,
  summaryName,
  writeName,
  type RecordName,
} from "./record-name.ts";

// Stored work has these names, so none of them may change.
it.each<[string, RecordName]>([
  ["pay/charge#2", { kind: "effect", id: "pay/charge#2" }],
  ["mail sent", { kind: "effect", id: "mail sent" }],
  ["#reserved charge#2", { kind: "reservation", id: "charge#2" }],
  ["#follow-up Zx-9 2", { kind: "intent", group: "Zx-9", number: 2 }],
  ["#follow-up Zx-9 2 sent", { kind: "sent", intent: "#follow-up Zx-9 2" }],
  ["#follow-up Zx-9 2 encrypted", { kind: "encrypted", intent: "#follow-up Zx-9 2" }],
  ["#follow-up unsent 01J", { kind: "unsent", id: "01J" }],
  ["#follow-up retried 01J", { kind: "retried", id: "01J" }],
  ["#follow-up adopted 01J", { kind: "adopted", id: "01J" }],
  ["#follow-up reads 01J", { kind: "reads", id: "01J" }],
  ["#follow-up parked mail sent", { kind: "parked", id: "mail sent" }],
  ["#follow-up emitted", { kind: "other", id: RECORDS.outbox }],
  ["#follow-up emitted 3", { kind: "published", id: "3" }],
  ["#follow-up result 7 01J 01K", { kind: "result", version: 7, ids: ["01J", "01K"] }],
  ["#follow-up result 0 @sent-4f", { kind: "keptSends", id: "4f" }],
  ["#follow-up result 0 @sends-4f", { kind: "sendCounts", id: "4f" }],
  ["#follow-up rerun 01J a%20b %40c", { kind: "rerun", retry: "01J", entries: ["a b", "@c"] }],
])("the record %s is read and written", (stored, name) => {
  expect(readName(stored)).toEqual(name);
  expect(writeName(name)).toBe(stored);
});

it("the record of a loop keeps its hash and its part", () => {
  const tail = `@0123456789abcdef${partSuffix(2, 4)}`;
  const stored = loopNames("ask", tail).tool(2, 0);
  expect(stored).toBe("ask.2.tool.0@0123456789abcdef#events-3-4");
  expect(loopRecordOf(stored)).toMatchObject({ loop: "ask", step: 2, index: 0, tail });
  expect(readPart(stored)).toMatchObject({ from: 2, to: 4 });
  expect(enclosingIds("a/b/c#events-3-4")).toEqual(["a#events-3-4", "a/b#events-3-4"]);
});

it.each([
  ["fast.2", agentNames("fast").model(2)],
  ["fast.2.0", agentNames("fast").tool(2, 0)],
  ["fast.2.news", agentNames("fast").news(2)],
  ["fast.2.0.rule", gateName("fast.2.0", "rule")],
  ["summary.4-9.1", summaryName(4, 9, [1])],
  ["summary.4-9.2.500", summaryName(4, 9, [2, 500])],
  ["refund#2#answer", answerName("refund#2")],
  ["@open-01J", noteId("open", "01J")],
])("the name %s is written", (stored, written) => {
  expect(written).toBe(stored);
});

it("the records that precede a tool's call are told from its result", () => {
  const names = ["ask.1.tool.0", "ask.1.tool.0.rule", "ask.1.tool.0.4f-a.approval"];
  expect(names.map((name) => loopEffectOf(name)!.gate)).toEqual([undefined, "rule", "approval"]);
  expect(readEffectId("fast.2.0.approval@0123456789abcdef").gate).toBe("approval");
});
