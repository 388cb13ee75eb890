import type { WrittenPart } from "@plexus/core";
import { expect, test } from "vitest";
import { progressKey, type Progress } from "../../log/protocol/frames.ts";
import { PartWriter } from "./writer.ts";

function open() {
  const sent: Progress[] = [];
  return { sent, writer: new PartWriter("call", (one) => sent.push(one)) };
}

test("10,000 updates of one part store its last value, and transient parts take a bounded number of slots", () => {
  const { writer, sent } = open();
  const data = { done: 0 };
  for (let i = 0; i < 10_000; i++) {
    data.done = i;
    writer.write({ type: "data-bar", id: "a", data });
    writer.write({ type: "data-toast", id: `${i}`, data: i, transient: true });
  }
  data.done = -1;
  expect(writer.close()).toEqual([{ type: "data-bar", id: "a", data: { done: 9_999 } }]);
  expect(new Set(sent.map(progressKey)).size).toBeLessThanOrEqual(201);
});

test.each([
  [{ type: "text-delta", id: "t", delta: "Forged." }, /but not "text-delta"/],
  [{ type: "constructor" }, /but not "constructor"/],
  [undefined, /but not undefined/],
  [{ type: "data-card", value: 1 }, /malformed/],
  [{ type: "source-url", url: "https://example.com" }, /sourceId/],
  [{ type: "data-card", data: "x".repeat(300_000) }, /262144 bytes/],
])("refuses a part that a page could not take (%#)", (part, message) => {
  const { writer, sent } = open();
  expect(() => writer.write(part as WrittenPart)).toThrow(message);
  expect([writer.close(), sent]).toEqual([[], []]);
});

test("refuses the part that exceeds the bytes of a call, and ignores one after the call's end", () => {
  const { writer, sent } = open();
  const write = () => writer.write({ type: "data-row", data: "x".repeat(995) });
  for (let i = 0; i < 256; i++) write();
  expect(write).toThrow(/262144 bytes/);
  writer.close();
  write();
  expect(sent).toHaveLength(256);
});

test("an error in a part loses its text and its fields", () => {
  const { writer, sent } = open();
  const error = Object.assign(new Error("private text"), { headers: { key: "private key" } });
  writer.write({ type: "data-status", id: "a", data: { order: "A7", error } });
  const data = { order: "A7", error: { name: "Error", message: "" } };
  expect(writer.close()).toEqual([{ type: "data-status", id: "a", data }]);
  expect(JSON.stringify(sent)).not.toContain("private");
});
