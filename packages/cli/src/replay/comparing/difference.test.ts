import { expect, it } from "vitest";
import { aspectsOf, differenceOf as gravest, risksOf } from "./difference.ts";
import { chanceOf } from "./noise.ts";

const differenceOf = (...given: Parameters<typeof aspectsOf>) => gravest(aspectsOf(...given));
const calls = (...inputs: unknown[]) => ({
  text: "",
  calls: inputs.map((input) => ({ name: "pay", input })),
});
const says = (text: string) => ({ text, calls: [] });

it("the order of calls and of their fields is no difference, but a repeated call is", () => {
  expect(differenceOf(calls({ a: 1, b: 2 }, {}), calls({}, { b: 2, a: 1 }))).toBe("same");
  expect(differenceOf(calls({ a: 1 }), calls({ a: "1" }))).toBe("input");
  expect(differenceOf(calls({}), calls({}, {}))).toBe("tools");
  expect(differenceOf(calls({}), says("No."))).toBe("tools");
});

it("texts are compared apart from their spacing, and JSON as values", () => {
  expect(differenceOf(says("It has\nshipped. "), says("It has shipped."))).toBe("same");
  expect(differenceOf(says('{"a":1,"b":2}'), says('{ "b": 2, "a": 1 }'))).toBe("same");
  expect(differenceOf(says("Yes."), says("No."))).toBe("wording");
});

it("structured answers differ by value, and only their free sentences are left to a judge", () => {
  expect(differenceOf(says('{"ok":true}'), says('```json\n{"ok":false}\n```'))).toBe("output");
  expect(differenceOf(says('{"ok":true}'), says("Fine."))).toBe("output");
  expect(differenceOf(says("3"), says("4"), { schema: { type: "number" } })).toBe("output");
  const texts = ["Send it to a person", "Close it at once"];
  const [one, other] = texts.map((next) => says(JSON.stringify({ next })));
  expect(differenceOf(one!, other!)).toBe("wording");
  expect(differenceOf(one!, other!, { countsProse: true })).toBe("output");
  expect(differenceOf(one!, other!, { schema: { properties: { next: { enum: texts } } } })).toBe(
    "output",
  );
});

it("a text beside calls is compared, and so are values that two calls have swapped", () => {
  expect(differenceOf(calls({}), { ...calls({}), text: "It is free." })).toBe("wording");
  expect(
    differenceOf(
      calls({ to: "a", sum: 1 }, { to: "b", sum: 2 }),
      calls({ to: "a", sum: 2 }, { to: "b", sum: 1 }),
    ),
  ).toBe("input");
});

it("a second copy of a call that needs approval is a risk, and an unchanged one is none", () => {
  const pay = { name: "pay", input: {}, approval: "needed" } as const;
  const [once, twice] = [[pay], [pay, { ...pay }]].map((made) => ({ text: "", calls: made }));
  expect(risksOf(once!, twice!)).toEqual(["needs-approval"]);
  expect(risksOf(once!, once!)).toEqual([]);
});

it("the chance of a difference is the tail of a fair coin's throws, also for thousands", () => {
  expect(chanceOf(0, 0)).toBe(1);
  expect(chanceOf(5, 0)).toBeCloseTo(1 / 32, 10);
  expect(chanceOf(8, 2)).toBeCloseTo(56 / 1_024, 10);
  expect(chanceOf(2_000, 2_000)).toBeCloseTo(0.506, 3);
});
