import { expect, test } from "vitest";
import { problemOf } from "./json-schema-problem.ts";

test("a problem names the values that are allowed, also behind a reference", () => {
  const $defs = { "size/ü": { enum: ["small", "large"] } };
  const properties = {
    size: { $ref: "#/$defs/size~1%C3%BC" },
    kind: { $id: "kind", anyOf: [{ const: "box" }, { const: null }] },
  };
  for (const schema of [
    { $defs, properties },
    { $id: "https://shop.example/order", $defs, properties },
  ]) {
    expect(problemOf(schema, { size: "huge" })).toBe(
      'size: It does not match any of ["small","large"].',
    );
    expect(problemOf(schema, { kind: "bag" })).toBe(
      'kind: It does not match "box". kind: It does not match null.',
    );
  }
});

test("a schema is checked whatever dialects it and its parts declare", () => {
  const count = { $schema: "http://json-schema.org/draft-07/schema#", type: "number" };
  const properties = { count, $schema: { type: "number" } };
  const schema = { $schema: "http://json-schema.org/draft-06/schema#", properties };
  expect(problemOf(schema, { count: 1 })).toBeUndefined();
  expect(problemOf(schema, { count: "1" })).toContain('count: Expected "number"');
  expect(problemOf(schema, { $schema: "1" })).toContain('Expected "number"');
});
