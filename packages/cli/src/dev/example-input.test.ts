import { fromJson, toJsonSchema } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { exampleOf } from "./example-input.ts";

test("a contract takes the input that is made up for it", () => {
  const schema = z.object({
    texts: z.tuple([z.string().min(9), z.string().max(2), z.email(), z.url(), z.uuid()]),
    numbers: z.tuple([z.int().min(5), z.number().negative(), z.number().gt(0).lt(1)]),
    kinds: z.tuple([z.date(), z.bigint(), z.instanceof(Uint8Array)]),
    list: z.array(z.enum(["a", "b"]).nullable()).min(2),
    code: z
      .string()
      .regex(/^T-\d$/)
      .meta({ examples: ["T-1"] }),
  });
  const described = toJsonSchema(schema, "input");
  expect(schema.safeParse(fromJson(described, exampleOf(described))).error).toBeUndefined();
});
