import type { QuestionEntry } from "@plexus/core";
import { tool, type Tool } from "@plexus/llm";
import { describe, expect, it } from "vitest";
import { z } from "zod";
import { changeSince, forApproval } from "./approved-input.ts";

const toolOf = (input: z.ZodType) => tool("refund", { description: "", input, run: () => null });
/** A tool of a live agent, whose host parses the input. */
const remote = (input: z.ZodType): Tool => ({ ...toolOf(input), check: (value) => ({ value }) });

function questionOf(asker: Tool, given: unknown): QuestionEntry {
  const { input, reading } = forApproval(asker, given);
  const call = { id: "c", name: "refund", input };
  return { type: "question", turn: "t", id: "q", answerer: "staff", call, reading };
}

const order = z.string();
const dollars = z.number().optional();
const before = z.object({ order, dollars, lines: z.array(z.object({ sku: order })) });
const given = { order: "A7", dollars: 5, lines: [{ sku: "x" }] };

describe.each([
  ["with digests", (question: QuestionEntry) => question],
  [
    "of an earlier release",
    (question: QuestionEntry) => ({ ...question, reading: undefined as never }),
  ],
])("a question %s", (_, stored) => {
  const runs = (now: z.ZodType, make = toolOf) =>
    changeSince(stored(questionOf(make(before), given)), make(now)) === undefined;

  it("runs with the same schema, a new description or a new optional field", () => {
    const later = [before, before.describe("New"), before.extend({ note: order.optional() })];
    expect(later.map((one) => runs(one))).toEqual([true, true, true]);
  });

  it.each([toolOf, remote])("does not run if a field would be lost, at any depth", (make) => {
    const renamed = before.omit({ dollars: true }).extend({ amount: dollars });
    const nested = before.extend({ lines: z.array(z.object({ id: order.optional() })) });
    const inUnion = z.union([renamed, z.string()]);
    const later = [renamed, nested, inUnion, z.object({})];
    expect(later.map((one) => runs(one, make))).toEqual([false, false, false, false]);
  });

  it("runs with a tool that takes any field", () => {
    expect(runs(z.looseObject({ order }))).toBe(true);
  });
});

it("an approved call does not run if the tool would add or convert a value", () => {
  const question = questionOf(toolOf(before), given);
  const cents = z
    .number()
    .describe("Cents")
    .transform((value) => value / 100);
  for (const change of [{ fee: z.number().default(9) }, { dollars: cents }]) {
    expect(changeSince(question, toolOf(before.extend(change)))).toMatch(/has not run/);
  }
});

it("an unchanged tool runs although it makes another value each time", () => {
  const stamped = toolOf(before.transform((value) => ({ ...value, id: crypto.randomUUID() })));
  expect(changeSince(questionOf(stamped, given), stamped)).toBeUndefined();
});

it("a person is not shown a field that the tool would ignore", () => {
  const tree = z.object({
    name: order,
    get children() {
      return z.array(tree).optional();
    },
  });
  const input = { name: "a", size: 1, children: [{ name: "b", size: 2 }] };
  expect(forApproval(toolOf(tree), input).input).toEqual({ name: "a", children: [{ name: "b" }] });
});
