import { expect, test } from "vitest";
import { EventParser, eventText } from "./event-parser.ts";

const error = { error: { message: "Quota «a» ended" } };
const ERROR = `data: ${JSON.stringify(error)}\n\n`;

test.each([
  [
    "a name and several lines",
    "event: a\r\ndata:1\r\ndata:  ö\r\n\r\n",
    "event: a\ndata: 1\ndata:  ö\n\n",
  ],
  ["comments", ": ping\n\ndata: 1\n\n:\n\n", "data: 1\n\n"],
  [
    "a bare error on many lines",
    `data: 1\n\n${JSON.stringify([error], undefined, 2)}`,
    `data: 1\n\n${ERROR}`,
  ],
  [
    "a bare error after half an object",
    `{ "a":\ndata: 1\n\n${JSON.stringify(error)}\n`,
    `data: 1\n\n${ERROR}`,
  ],
  [
    "a bare error after 64 KiB of other lines",
    `[${`${" ".repeat(999)}1,\n`.repeat(70)}${JSON.stringify(error)}`,
    ERROR,
  ],
  ["bare JSON that is no error", '{"a":1}\n', ""],
  ["a last event without its blank line", 'data: 1\n\ndata: {"a":1}\n', "data: 1\n\n"],
  ["[DONE] without its blank line", "data: [DONE]", "data: [DONE]\n\n"],
])("a stream with %s is read the same whole and byte by byte", (_, text, expected) => {
  const bytes = Buffer.from(text);
  for (const chunks of [[bytes], Array.from(bytes, (byte) => Uint8Array.of(byte))]) {
    const parser = new EventParser();
    const events = [...chunks.flatMap((chunk) => parser.read(chunk)), ...parser.end()];
    expect(events.map(eventText).join("")).toBe(expected);
  }
});
