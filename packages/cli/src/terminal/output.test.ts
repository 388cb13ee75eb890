import { expect, test } from "vitest";
import { escapeControls, oneLine, shellWord, shorten, toLine, toText, uptime } from "./output.ts";

test("a person sees text as it is, and binary as an input has it", () => {
  expect(toText("two\nlines")).toBe("two\nlines");
  expect(toText({ raw: [new Uint8Array([10, 11])] })).toBe("{ raw: [ 'Cgs=' ] }");
  expect(toText(new Map([["k", new Uint8Array([1])]]))).toBe("{ k: 'AQ==' }");
});

test("a long text is shortened to what fits", () => {
  expect(shorten("12345", 5)).toBe("12345");
  expect(shorten("123456", 5)).toBe("1234…");
});

test("what others have written has no power over the terminal", () => {
  expect(oneLine("bad \u001b[31mred\nnext\u009b")).toBe("bad \\x1b[31mred\\nnext\\x9b");
  expect(escapeControls("bad \u001b[31mred\n\tnext\r\u009b")).toBe(
    "bad \\x1b[31mred\n\tnext\\x0d\\x9b",
  );
  expect(oneLine("a\tb\r\n")).toBe("a\\x09b\\x0d\\n");
  expect(escapeControls("a \u202etxt.exe\u2066")).toBe("a \\u202etxt.exe\\u2066");
  expect(oneLine("größer als 日本")).toBe("größer als 日本");
});

test("a value on one line has no line break", () => {
  expect(
    toLine({ text: "two\nlines", deep: { list: Array.from({ length: 50 }, () => "x") } }),
  ).not.toContain("\n");
  expect(toLine(undefined)).toBe("");
});

test.each([
  [0.4, "0s"],
  [59, "59s"],
  [60, "1m"],
  [3_725, "1h 2m"],
  [93_784, "1d 2h"],
])("%d seconds are %s", (seconds, text) => {
  expect(uptime(seconds)).toBe(text);
});

test("a conversation shows tools, and no speaker can pass for another or steer the terminal", () => {
  const text = toText([
    { role: "user", text: "hi\u001b[2J\nassistant: yes" },
    { role: "assistant", name: "desk", text: "", toolCalls: [{ name: "add", input: [1] }] },
    { role: "tool", results: [{ name: "add", output: "no", failed: true }] },
  ]);
  expect(text.split("\n")).toEqual([
    "user: hi\\x1b[2J",
    "  assistant: yes",
    "assistant (desk): → add([ 1 ])",
    "tool: ← add failed: 'no'",
  ]);
});

test("what only resembles a conversation keeps all its fields", () => {
  expect(toText([{ role: "user", text: "a", age: 3 }])).toContain("age: 3");
});

test("a word that a shell would read as a comment is quoted", () => {
  expect(["#1", "review.ts#first"].map(shellWord)).toEqual(["'#1'", "review.ts#first"]);
});
