import { randomUUID } from "node:crypto";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { fillDefaults } from "./varying-defaults.ts";

const id = z.string().default(randomUUID);
const Item = z.object({ id });
const Tree: z.ZodType = z.lazy(() =>
  z.object({ id: z.string().default(randomUUID), kids: z.array(Tree) }),
);
const upper = z.string().transform((text) => text.toUpperCase());

test.each<[string, z.ZodType]>([
  ["an id", id.describe("The id").nullable().readonly()],
  ["an id before a transform", id.transform((text) => `#${text}`)],
  ["a date", z.date().default(() => new Date())],
  ["milliseconds", z.string().default(() => Date.now().toString(36))],
  ["seconds", z.number().default(() => Math.floor(Date.now() / 1_000))],
  ["the day", z.string().default(() => new Date().toISOString().slice(0, 10))],
  ["the weekday", z.number().default(() => new Date().getDay())],
  ["the hour", z.number().default(() => Math.floor(Date.now() / 3_600_000))],
  ["a prefault", upper.prefault(randomUUID)],
  ["an id inside a prefault", Item.prefault({})],
])("%s is stored", (_, field) => {
  const schema = z.object({ field });
  const filled = fillDefaults(schema, Object.freeze({}));
  expect(filled?.fields).toEqual([["field"]]);
  expect(schema.parse(filled?.value)).toEqual(schema.parse(filled?.value));
});

test("defaults are found at any depth, and given values stay", () => {
  const schema = z.object({ tree: Tree, named: z.record(z.string(), Item.or(z.null())) });
  const made = { id: expect.any(String) };
  const input = { tree: { id: "a", kids: [{ kids: [] }] }, named: { x: {} }, unknown: 1 };
  expect(fillDefaults(schema, input)?.value).toEqual({
    tree: { id: "a", kids: [{ ...made, kids: [] }] },
    named: { x: made },
    unknown: 1,
  });
});

test.each<[string, z.ZodType]>([
  ["is constant", z.object({ n: z.number().default(5_000), tags: z.array(id).default(() => []) })],
  ["would be transformed", z.object({ id: upper.default(() => `a${randomUUID()}`) })],
  ["would be refused", z.object({ id: z.email().default(randomUUID) })],
  ["would choose another option", z.union([z.object({ id: z.string() }), Item])],
])("a default that %s is not stored", (_, schema) => {
  expect(fillDefaults(schema, {})).toBeUndefined();
});

test.each<unknown>([
  4_000_000_000,
  "17:30:00",
  `v${new Date().getFullYear()}`,
  new Date(),
  { opens: "08:00:00" },
  () => new Date(2_000_000_000_000),
])("the constant %o is not stored, although it looks like a time", (value) => {
  const before = Date;
  expect(fillDefaults(z.object({ field: z.unknown().default(value) }), {})).toBeUndefined();
  expect(Date).toBe(before);
});

test("a default that changes later is stored from then on", () => {
  vi.useFakeTimers();
  let shift = "early";
  const schema = z.object({ shift: z.string().default(() => shift) });
  expect(fillDefaults(schema, {})).toBeUndefined();
  shift = "late";
  vi.advanceTimersByTime(1_000);
  expect(fillDefaults(schema, {})?.value).toEqual({ shift: "late" });
  vi.useRealTimers();
});
