import type { ConversationEntry } from "@plexus/core";
import { expect, it } from "vitest";
import { exported } from "./export.ts";

const call = { id: "call_0", name: "weigh", input: {} };
const turnWith = (turn: string, output: unknown) => [
  { type: "turn-start", turn, inputs: [] },
  { type: "reply", turn, text: "", toolCalls: [call] },
  { type: "tool-result", turn, call, output },
];
const resultsOf = (entries: object[]) =>
  exported(entries as ConversationEntry[], "openai")
    .filter(({ role }) => role === "tool")
    .map(({ content }) => content);

it("gives each call its own result if a provider has used an id again", () => {
  expect(resultsOf([...turnWith("a", "3 kg"), ...turnWith("b", "8 kg")])).toEqual(["3 kg", "8 kg"]);
});

it("keeps the keys of a job's receipt beside its result", () => {
  const job = { id: "job-1", name: "weigh", status: "completed" };
  const end = { type: "job", job, change: { work: { turn: "a" }, result: { text: "3 kg" } } };
  expect(resultsOf([...turnWith("a", { job: "job-1", note: "Started." }), end])).toEqual([
    '{"job":"job-1","note":"job-1 has completed.","status":"completed","result":"3 kg"}',
  ]);
});
