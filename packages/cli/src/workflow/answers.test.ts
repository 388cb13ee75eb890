import { toJsonSchema } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { answersOf } from "./answers.ts";

test.each([
  ['"5", ship, or "not yet"', z.enum(["5", "ship", "not yet"])],
  [
    "true or false; or JSON: { why?: string }",
    z.boolean().or(z.object({ why: z.string().optional() })),
  ],
  ['"\\u001b[2J"', z.literal("\u001b[2J")],
])("a question takes %s", (words, schema) => {
  expect(answersOf(toJsonSchema(schema, "input"))).toBe(words);
});
