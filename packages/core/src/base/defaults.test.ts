import { expect, test, vi } from "vitest";
import { defaultsFrom, policiesOf } from "./defaults.ts";

test("a program that names no defaults gets none of the new policies", () => {
  vi.stubEnv("PLEXUS_DEFAULTS", "");
  expect(new Set(Object.values(policiesOf(defaultsFrom(undefined))))).toEqual(new Set([false]));
});

test("the option comes before the variable", () => {
  vi.stubEnv("PLEXUS_DEFAULTS", "0.9");
  expect([defaultsFrom(undefined), defaultsFrom("0.8")]).toEqual(["0.9", "0.8"]);
});

test.each(["0.10", "0.9.0", "latest", "", "toString", 0.9, null])(
  "defaults of %j are refused",
  (given) => {
    expect(() => defaultsFrom(given)).toThrow(/^defaults is .*"0\.8" or "0\.9"/);
  },
);

test("the refusal of a variable names it", () => {
  vi.stubEnv("PLEXUS_DEFAULTS", "1.0");
  expect(() => defaultsFrom(undefined)).toThrow('PLEXUS_DEFAULTS is "1.0"');
});
