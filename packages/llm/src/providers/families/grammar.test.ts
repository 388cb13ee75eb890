import * as fc from "fast-check";
import { expect, test } from "vitest";
import { grammarPattern } from "./grammar-pattern.ts";
import { grammarBody } from "./grammar-schema.ts";

test.each([
  [String.raw`^-?\d+$`, "^-?[0-9]+$"],
  [String.raw`^[\w-.]{2,}?$`, "^[A-Za-z0-9_.-]{2,}$"],
  [String.raw`^(?<v>ab\.?|\u00e4)\/[\]^]$`, String.raw`^(ab[.]?|[ä])[/][\x5d\x5e]$`],
])("the pattern %s becomes %s", (pattern, written) => {
  expect(grammarPattern(pattern)).toBe(written);
});

test.each(
  String.raw`abc ^abc ^a|b$ ^a.$ ^[^,]$ ^\S$ ^\s$ ^"$ ^[!-~]$ ^(?=a)a$ ^(a)\1$ ^\ba$ ^\p{L}$ ^a{2001}$ ^(a?)+$ ^+$ ^(a$ ^[a$ ^a\$`.split(
    " ",
  ),
)("no grammar holds the pattern %s", (pattern) => {
  expect(grammarPattern(pattern)).toBeUndefined();
});

test("a rewritten pattern matches the same texts", async () => {
  const atom = fc.constantFrom(
    ...String.raw`a 1 - ä \d \w \. \- \x5e \] [a-c] [\d.] [\w-] [a\-c] [--1] [.-\d] (?:a|1) (a\d?)`.split(
      " ",
    ),
  );
  const quantifier = fc.constantFrom("", "", "?", "*", "+", "+?", "{2}", "{0,2}");
  const pattern = fc
    .array(fc.tuple(atom, quantifier), { maxLength: 3 })
    .map((parts) => `^${parts.flat().join("")}$`);
  const text = fc.string({ unit: fc.constantFrom(..."ab1-._^]/ä".split("")), maxLength: 3 });
  await fc.assert(
    fc.property(pattern, fc.array(text, { minLength: 50, maxLength: 50 }), (source, texts) => {
      const matches = (one: string) => texts.filter((sample) => new RegExp(one).test(sample));
      expect(matches(grammarPattern(source) ?? "no grammar")).toEqual(matches(source));
    }),
  );
});

function sent(parameters: object): unknown {
  const { tools } = grammarBody({ tools: [{ function: { parameters } }] });
  return (tools as { function: { parameters: unknown } }[])[0]!.function.parameters;
}

test("a rule that is left out is told in the description, and data is not taken for a schema", () => {
  const data = { type: "object", default: { pattern: "\\d", $ref: "#" } };
  const code = { type: "string", description: "A code", pattern: "^x", maxLength: 9_000 };
  expect(sent({ type: "object", properties: { pattern: code, data } })).toEqual({
    type: "object",
    properties: {
      pattern: { type: "string", description: 'A code; pattern: "^x", maxLength: 9000' },
      data,
    },
  });
});

test("every reference leads to $defs, and a schema with one that cannot be followed stays as it is", () => {
  const key = { type: "string" };
  const properties = {
    a: { $ref: "#/definitions/a%20key" },
    b: { $ref: "#/properties/c" },
    c: key,
  };
  const propertyNames = { $ref: "#/definitions/a%20key" };
  expect(sent({ properties, propertyNames, definitions: { "a key": { ...key } } })).toEqual({
    properties: { a: { $ref: "#/$defs/a_key" }, b: { $ref: "#/$defs/c" }, c: key },
    propertyNames: { $ref: "#/$defs/a_key" },
    $defs: { a_key: key, c: key },
  });
  const anchored = { properties: { a: { $ref: "#key" } }, $defs: { key: { $anchor: "key" } } };
  expect(sent(anchored)).toEqual(anchored);
});
