import type { ConversationEntry } from "@plexus/core";
import * as fc from "fast-check";
import { expect, it } from "vitest";
import * as log from "../../../../../test/support/entries.ts";
import { visible } from "./frames.ts";

const { anyLog, numbered, message, start, result, question, answer, end } = log;
const viewOf = (...entries: ConversationEntry[]) =>
  numbered(entries)
    .flatMap(visible)
    .map(({ event }) => event);

it("readers of any log get no held text, no summary and no name of an effect", async () => {
  const property = fc.property(anyLog, (entries) => {
    expect(JSON.stringify(viewOf(...entries))).not.toMatch(/private|"effect"|"guard|"retries"/);
  });
  await fc.assert(property);
});

it("readers of any log get all entries but the hosts' own, at their positions, and the log keeps its fields", async () => {
  const property = fc.property(anyLog, (entries) => {
    const copy = numbered(structuredClone(entries));
    const shown = copy.filter(({ event }) => !["note", "stop", "takeover"].includes(event.type));
    expect(copy.flatMap(visible)).toMatchObject(
      shown.map(({ position, at, event: { type } }) => ({ position, at, event: { type } })),
    );
    expect(copy).toEqual(numbered(entries));
  });
  await fc.assert(property);
});

it("readers get nothing of seats and attempts", () => {
  const attempt = { type: "attempt", number: 1, lost: false, colleagues: [] } as const;
  expect(viewOf(attempt, { type: "seat", is: "taken" })).toEqual([]);
});

const { effect: _effect, ...RESULT } = result("c", "model.1.0");
const { command: _command, ...ANSWER } = answer("q", true);

it.each<[string, object, object]>([
  ["message", message("a"), { caller: { chain: ["shop"], conversation: "c", turn: "t" } }],
  ["turn-start", start("a"), { retries: true }],
  ["tool-result", RESULT, { asked: [question("q")], passesTo: { assistant: "b", guards: true } }],
  ["question", question("q"), { through: "billing" }],
  ["answer", ANSWER, { command: "c", via: "inbox" }],
  ["report", { type: "report", id: "r", text: "Paid." }, { asked: [], settled: [] }],
  ["turn-end", end(), { summary: { text: "So far." } }],
  ["deleted", { type: "deleted", id: "d" }, { colleagues: ["billing"] }],
])("readers get all of a %s except its internal fields", (_, shown, internal) => {
  expect(viewOf({ ...shown, ...internal } as ConversationEntry)).toEqual([shown]);
});
