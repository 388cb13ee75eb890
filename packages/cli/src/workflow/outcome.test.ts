import { stripVTControlCharacters } from "node:util";
import { expect, test } from "vitest";
import { openWaits } from "./outcome.ts";

const at = (minute: number): number => Date.UTC(2026, 11, 24, 12, minute);

test("whatever ends by itself says when: a question, an event, a condition that is looked at now and then", () => {
  const state = {
    interrupts: [{ id: "0:0", node: "ask", value: "Ship it?", until: at(1) }],
    waits: [
      { node: "price", event: "price", until: at(2) },
      { node: "arrive", until: at(3), deadline: at(4) },
      { node: "rest", until: at(5) },
    ],
  };
  const lines = openWaits(state, (...args) => args.join(" "), false);
  expect(lines.map(stripVTControlCharacters)).toEqual([
    "ask asks: Ship it?",
    "  takes a text, or JSON",
    "  open until 2026-12-24T12:01:00.000Z",
    "  resume --interrupt 0:0 --answer <answer>",
    "price waits for event price until 2026-12-24T12:02:00.000Z",
    "  resume --signal price=<json>",
    "arrive waits until 2026-12-24T12:04:00.000Z",
    "rest waits until 2026-12-24T12:05:00.000Z",
  ]);
});
