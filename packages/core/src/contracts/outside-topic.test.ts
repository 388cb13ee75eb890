import { expect, test } from "vitest";
import { z } from "zod";
import { isRole, role } from "../roles/role.ts";
import { topic } from "./topic.ts";

const schema = z.object({ id: z.string() });

test.each<[object, RegExp]>([
  [{ stream: "ORDERS" }, /needs subject/],
  [{ subject: "" }, /must be a NATS subject/],
  [{ subject: "{id}.a" }, /fixed word/],
  [{ subject: "a b.{id}" }, /must be a NATS subject/],
  [{ subject: "a.>.{id}" }, /must be a NATS subject/],
  [{ subject: "$KV.{id}" }, /belong to NATS/],
  [{ subject: "_INBOX.{id}" }, /belong to NATS/],
  [{ subject: "a.{other}" }, /same \{parameters\}/],
  [{ subject: "a.{id}", stream: "*" }, /not the name of a stream/],
  [{ subject: "a.{id}", protection: "signed" }, /cannot be signed/],
  [{ subject: "a.{id}", durable: { partitions: 2 } }, /no partitions/],
  [{ subject: "a.{id}", stream: "A", durable: { keep: "1h" } }, /keeps its own settings/],
])("a topic with %o is refused", (options, reason) => {
  expect(() => topic("orders.{id}", { schema, ...options })).toThrow(reason);
});

test("a role that was read from JSON cannot widen a topic's subject or stream to everything", () => {
  const reader = role("reader", {
    subscribes: [topic("a", { schema, subject: "a.>", stream: "A" })],
  });
  const changed = (change: object) =>
    isRole({ ...reader, grants: [{ ...reader.grants[0], ...change }] });
  expect([{}, { pattern: ">" }, { pattern: "$JS.>" }, { stream: "*" }].map(changed)).toEqual([
    true,
    false,
    false,
    false,
  ]);
});
