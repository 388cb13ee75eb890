import * as fc from "fast-check";
import { expect, test } from "vitest";
import { EffectNames } from "./effect-names.ts";

function namesOf(uses: readonly string[]): string[] {
  const names = new EffectNames();
  return uses.map((name) => names.next(name));
}

test("a name that is used again is numbered, and the first use keeps it", () => {
  expect(namesOf(["pay", "mail", "pay", "pay", "mail"])).toStrictEqual([
    "pay",
    "mail",
    "pay#2",
    "pay#3",
    "mail#2",
  ]);
});

test("no two uses share a name, whatever effects are called, and the same uses give the same names", () => {
  const name = fc.constantFrom("pay", "pay#2", "pay#2#2", "pay#3", "", "#2", "__proto__");
  fc.assert(
    fc.property(fc.array(name, { maxLength: 30 }), (uses) => {
      const names = namesOf(uses);
      expect(new Set(names).size).toBe(uses.length);
      expect(namesOf(uses)).toStrictEqual(names);
    }),
    { seed: 14 },
  );
});

test("a hundred thousand uses of one name take no longer each than a few", () => {
  expect(namesOf(Array.from({ length: 100_000 }, () => "pay")).at(-1)).toBe("pay#100000");
});
