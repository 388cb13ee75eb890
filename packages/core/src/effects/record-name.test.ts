import { expect, it } from "vitest";
import {
  RECORDS,
  enclosingIds,
  loopNames,
  loopRecordOf,
  partSuffix,
  readName,
  readPart,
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
