import { expect, test } from "vitest";
import { resultAspects } from "./result-difference.ts";

const [THEN, NOW] = [1_800_000_000_000, 1_800_003_600_000];

function execution(value: unknown, at: number) {
  return { actions: [], results: [{ name: "a", id: "a", value }], startedAt: at, endedAt: at };
}

function found(old: unknown, now: unknown, said?: string): string[] {
  const { aspects } = resultAspects(execution(old, THEN), execution(now, NOW), said);
  return aspects.map(({ kind, of }) => kind + of.replace("run a: result", ""));
}

function completion(n: number, content: string) {
  return { id: `chat-${n}`, created: n, usage: { total: n }, choices: [{ message: { content } }] };
}

test("usage, ids and times do not count", () => {
  expect(found(completion(1, '{"a":1}'), completion(2, '{ "a": 1 }'))).toEqual([]);
  const [old, now] = [THEN, NOW].map((at) => ({
    at,
    tookMs: at / 1e5,
    trace: crypto.randomUUID(),
  }));
  expect(found(old, now)).toEqual([]);
});

test("an id or a time that the model has chosen counts", () => {
  expect(found({ id: 1 }, { id: 2 }, '{"id":2}')).toEqual(["value.id"]);
  expect(found({ orderId: 1 }, { orderId: 2 })).toEqual(["value.orderId"]);
  expect(found({ itemId: 1 }, { itemId: 2 })).toEqual(["value.itemId"]);
  expect(found({ metadata: { a: 1 } }, { metadata: { a: 2 } })).toEqual(["value.metadata.a"]);
  expect(found({ due: "2027-03-01" }, { due: "2027-03-02" })).toEqual(["value.due"]);
  expect(found(completion(1, '{"id":1}'), completion(2, '{"id":2}'))).toEqual([
    "value.choices[].message.content.object.id",
  ]);
});

test("a label is a value, and a sentence is left to a judge", () => {
  expect(found("bug", "feature request")).toEqual(["value"]);
  expect(found("bug", "I think it is a bug.")).toEqual(["value"]);
  expect(found("Yes.", "No.")).toEqual(["value"]);
  expect(found("Done.", "All done.")).toEqual(["wording"]);
  expect(found(undefined, false)).toEqual(["value (added)"]);
});

/** A loop whose steps are words, and whose calls are their letters. */
function loop(steps: string) {
  const turns = [...steps.split(" "), ""].map((names) => ({
    text: "",
    toolCalls: Array.from(names, (name) => ({ id: name, name, input: {} })),
  }));
  return { actions: [], results: [{ name: "ask", id: "ask", turns }], startedAt: 0, endedAt: 0 };
}

test.each([
  ["a b", "b a", ["order call b before a"]],
  ["a b c", "a c b", ["order call c before b"]],
  ["a b a", "a a b", ["order call a before b"]],
  ["ab", "b a", []],
  ["a b", "ba", []],
  ["a b a", "a b a", []],
])("the steps %j and then %j differ by %j", (before, after, expected) => {
  const { aspects } = resultAspects(loop(before), loop(after));
  expect(aspects.map(({ kind, of }) => `${kind} ${of}`)).toEqual(expected);
});
