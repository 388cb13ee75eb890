import { expect, test } from "vitest";
import { joinDeltas } from "./deltas.ts";
import { EventParser, eventText } from "./event-parser.ts";

const joined = (text: string, parser = new EventParser()): string =>
  joinDeltas(parser.read(Buffer.from(text)))
    .events.map(eventText)
    .join("");
const data = (body: object, name?: string): string =>
  `${name ? `event: ${name}\n` : ""}data: ${JSON.stringify(body)}\n\n`;
const chat = (delta: object, choice: object = {}, rest: object = {}): string =>
  data({ id: "x", choices: [{ index: 0, delta, finish_reason: null, ...choice }], ...rest });
const anthropic = (text: string, index = 0): string =>
  data(
    { type: "content_block_delta", index, delta: { type: "text_delta", text } },
    "content_block_delta",
  );
const responses = (delta: string, rest: object = {}): string =>
  data({ type: "response.output_text.delta", item_id: "a", delta, ...rest });
const call = { tool_calls: [{ index: 0, function: { arguments: "}" } }] };

test.each([
  ["chat completions", (content: string) => chat({ content })],
  ["thoughts", (reasoning_content: string) => chat({ content: null, reasoning_content })],
  ["Anthropic", anthropic],
  ["the Responses API", responses],
])("the deltas of %s become one, whatever their text is", (_, event) => {
  const pieces = ['"a\\', "\n\ndata: {}\n\n", "\uD83D", "\uDE00", " \u2028$&"];
  expect(joined(pieces.map((piece) => event(piece)).join(""))).toBe(event(pieces.join("")));
});

test("padding and counters do not keep deltas apart", () => {
  const events = [1, 2].map((n) => responses("a", { sequence_number: n, obfuscation: `x${n}` }));
  expect(joined(events.join(""))).toBe(responses("aa", { sequence_number: 1, obfuscation: "x1" }));
});

test.each([
  ["a thought and a text", chat({ reasoning: "a" }), chat({ content: "b" })],
  ["two blocks", anthropic("a", 0), anthropic("b", 1)],
  ["two items", responses("a"), responses("b", { item_id: "b" })],
  ["two choices", chat({ content: "a" }), chat({ content: "b" }, { index: 1 })],
  ["an end", chat({ content: "a" }), chat({ content: "b" }, { finish_reason: "stop" })],
  ["usage", chat({ content: "a" }), chat({ content: "b" }, {}, { usage: { total_tokens: 2 } })],
  ["an error", chat({ content: "a" }), chat({ content: "b" }, {}, { error: { code: 500 } })],
  ["calls beside the text", chat({ content: "a", ...call }), chat({ content: "a", ...call })],
  ["a refusal", chat({ content: "a", refusal: "no" }), chat({ content: "a", refusal: "no" })],
  ["what is no JSON", "data: {a\n\n", "data: [DONE]\n\n"],
  ["an event between them", `${chat({ content: "a" })}data: {}\n\n`, chat({ content: "b" })],
])("events stay as they are with %s", (_, first, second) => {
  expect(joined(first + second)).toBe(first + second);
});

test("a stream that is cut anywhere keeps its text", () => {
  const stream = ["a", "b", "c", "d"].map((piece) => anthropic(piece)).join("");
  for (let at = 0; at <= stream.length; at++) {
    const parser = new EventParser();
    const both = joined(stream.slice(0, at), parser) + joined(stream.slice(at), parser);
    const events = [...both.matchAll(/^event: content_block_delta\ndata: (.*)\n\n/gm)];
    expect(events.map(([event]) => event).join("")).toBe(both);
    const pieces = events.map(([, json]) => JSON.parse(json!) as { delta: { text: string } });
    expect(pieces.map(({ delta }) => delta.text).join("")).toBe("abcd");
  }
});

test("an event that begins and ends like the delta before it keeps its other fields", () => {
  const events = chat({ content: "a" }) + chat({ content: "b", refusal: "c" });
  expect(joined(events)).toBe(events);
});
