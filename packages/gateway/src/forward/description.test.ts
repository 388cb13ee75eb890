import { describeAgent, role, toJsonSchema } from "@plexus/core";
import { expect, test } from "vitest";
import { serviceContracts } from "./description.ts";

const kind = (name: string, properties: object) => ({
  type: "object",
  properties: { kind: { const: name, type: "string" }, ...properties },
  required: ["kind", ...Object.keys(properties)],
});
/** As pydantic 2.12 describes a model with a Decimal, a datetime, a default, a union and itself. */
const Order = {
  $defs: {
    Card: kind("card", { last: { type: "integer" } }),
    Cash: kind("cash", {}),
    Order: {
      type: "object",
      properties: {
        shop: { type: "string", pattern: String.raw`^\w+$` },
        sum: { anyOf: [{ type: "number" }, { type: "string", pattern: String.raw`^\d*\.?\d*$` }] },
        at: { type: "string", format: "date-time" },
        format: { type: "string", default: "pdf" },
        by: { oneOf: [{ $ref: "#/$defs/Card" }, { $ref: "#/$defs/Cash" }] },
        rest: { oneOf: [{ $ref: "#/$defs/Cash" }, { $ref: "#/$defs/Order" }] },
        parts: { type: "array", items: { $ref: "#/$defs/Order" } },
      },
      required: ["shop"],
    },
  },
  $ref: "#/$defs/Order",
};
const description = {
  protocol: 2,
  agent: "till",
  capabilities: {
    price: { input: Order, output: { type: "number" }, durable: true, timeout: 5_000 },
    book: { on: { topic: "orders.{shop}", gather: true } },
    close: { input: { type: "null" }, output: { type: "null" } },
  },
  topics: { "orders.{shop}": { schema: Order, durable: true } },
  states: { sums: { schema: { type: "number" } } },
};
const { agent, topics, states } = serviceContracts(description);
const { schema } = topics["orders.{shop}"];

test.each([
  { shop: "café" },
  { shop: "a", rest: { kind: "cash" } },
  { shop: "a", sum: "1E+2", at: "2026-03-01T10:00:00" },
  { shop: "a", at: new Date(0), by: { kind: "card", last: 7 }, parts: [{ shop: "b" }] },
])("a value that pydantic takes passes unchanged: %j", (order) => {
  expect(schema.parse(order)).toEqual(order);
});

test.each([
  [{}, /required property "shop"/],
  [{ shop: "a", format: 1 }, /format: Expected "string"/],
  [{ shop: "a", by: { kind: "card", last: "x" } }, /last: Expected "integer"/],
])("%j is refused with the field's name", (order, problem) => {
  expect(schema.safeParse(order).error?.issues[0]?.message).toMatch(problem);
});

test("a caller may leave out an input that is None", () => {
  expect(agent.capabilities.close.input.safeParse(undefined).success).toBe(true);
});

test("the registry gets each schema without references, also inside a list", () => {
  const { price, book } = describeAgent(agent).capabilities;
  const properties = { at: { format: "date-time" }, format: { default: "pdf" } };
  expect(price).toMatchObject({ durable: true, timeoutMs: 5_000, input: { properties } });
  expect(book).toMatchObject({ on: "orders.{shop}", input: { items: { properties } } });
  expect(JSON.stringify(toJsonSchema(schema, "output"))).not.toContain("$ref");
});

test("a role has only the rights that it names, whatever the service says that it uses", () => {
  const greedy = { ...description, uses: { states: ["sums"], topics: ["orders.{shop}"] } };
  const rights = (more: object) =>
    role("till", { hosts: [serviceContracts(greedy).agent], ...more }).grants.map(
      (one) => one.right,
    );
  expect(rights({})).not.toContain("writes");
  expect(rights({})).not.toContain("publishes");
  expect(rights({ writes: [states.sums] })).toContain("writes");
});

test.each([
  [{ protocol: 3 }, /protocol/],
  [{ topics: {} }, /"orders.\{shop\}", but does not declare it/],
  [{ uses: { states: ["constructor"] } }, /"constructor", but does not declare it/],
  [{ capabilities: { price: { retry: {} } } }, /retry belongs inside durable/],
])("a description with %j is refused", (change, problem) => {
  expect(() => serviceContracts({ ...description, ...change })).toThrow(problem);
});
