import type { ConversationEntry } from "@plexus/core";
import { expect, it } from "vitest";
import { answer, fold, question, start } from "../../../../test/support/entries.ts";
import { jobsNote } from "../log/jobs.ts";
import { closeOpenCalls } from "./open-calls.ts";

const attempt = (number: number) =>
  ({ type: "attempt", number, lost: false, colleagues: [] }) as const;

it.each<[string, ConversationEntry[], string, boolean]>([
  ["has had no host", [], "stays approved", true],
  [
    "has had no host, and whose owner has died",
    [{ type: "takeover", lost: true }],
    "stays approved",
    true,
  ],
  ["has had no host, and was stopped", [{ type: "stop", id: "s" }], "stays approved", true],
  [
    "has had no host, and whose job was canceled",
    [jobsNote({ closed: true })],
    "has not run:",
    false,
  ],
  ["has failed before the call", [attempt(1)], "has not run:", false],
  ["has lost a host", [attempt(1), attempt(2)], "may have taken effect", false],
])("the approved call of a speaker that %s", (_, steps, words, staysOwed) => {
  const spoken = { ...start("q"), speaker: "shop" } as ConversationEntry;
  const state = fold([question("q", { speaker: "shop" }), answer("q", true), spoken, ...steps]);
  const { turn } = state;
  expect(closeOpenCalls(state, turn!, { done: true }, () => false)).toMatchObject([
    { question: "q", output: expect.stringContaining(words) as string },
    ...(staysOwed ? [{ type: "question", speaker: "shop", owed: { since: turn!.startedAt } }] : []),
  ]);
});
