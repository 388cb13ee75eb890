import type { ConversationEntry } from "@plexus/core";
import * as fc from "fast-check";
import { expect, it } from "vitest";
import * as log from "../../../../test/support/entries.ts";
import { isEnding, lateResults, outcomeNotice, owedCalls, writtenOff } from "./deferred.ts";

const { anyLog, fold, start, reply, result, question, answer } = log;
const STOP = { type: "stop", id: "s" } as const;

/** The turn that follows the answer to a question. */
function turnAfter(approved: boolean, steps: ConversationEntry[] = [], asked = question("q")) {
  return fold([asked, answer("q", approved), start("q"), ...steps]).turn!;
}

it("a stop takes effect only when the answered call has its result", () => {
  const outcome = result("q", "outcome.q");
  const endings = [[STOP], [outcome], [STOP, outcome]].map((steps) =>
    isEnding(turnAfter(true, steps)),
  );
  expect(endings).toEqual([false, false, true]);
});

it("a stop waits for the release of a held reply, but not for the answer to a held message", () => {
  const heldReply = question("q", { held: { reply: reply("Held.") } });
  const heldMessage = question("q", { held: { message: { text: "Held." } } });
  expect(isEnding(turnAfter(true, [STOP], heldReply))).toBe(false);
  expect(isEnding(turnAfter(true, [STOP, reply("Held.")], heldReply))).toBe(true);
  expect(isEnding(turnAfter(true, [STOP], heldMessage))).toBe(true);
});

it("writing off gives each owed call one failed result, and leaves no debt", async () => {
  let debts = 0;
  const property = fc.property(anyLog, (whole) => {
    const answers = new Set(whole.flatMap((one) => (one.type === "answer" ? one.id : [])));
    const at = whole.findIndex((one) => one.type === "turn-start" && answers.has(one.inputs[0]!));
    const entries = whole.slice(0, at + 1);
    const { turn } = fold(entries);
    if (turn === undefined) return;
    const results = writtenOff(turn);
    debts += results.length;
    expect(results).toMatchObject(
      owedCalls(turn).map(({ id }) => ({ question: id, failed: true })),
    );
    expect(owedCalls(fold([...entries, ...results]).turn!)).toEqual([]);
  });
  await fc.assert(property);
  expect(debts).toBeGreaterThan(0);
});

it("a call that is written off may have taken effect only if it was approved", () => {
  expect(writtenOff(turnAfter(true))[0]!.output).toContain("may have taken effect");
  expect(writtenOff(turnAfter(false))[0]!.output).toBe("A person has refused this call.");
  expect(writtenOff(turnAfter(true))).toMatchObject([{ notRun: false }]);
  expect(writtenOff(turnAfter(true), () => false)).toMatchObject([{ notRun: true }]);
});

it.each<[string, boolean, ConversationEntry[]]>([
  ["was approved, and has run", true, [result("q", "outcome.q", "private")]],
  ["was approved, and has no result", true, [{ ...result("q", "outcome.q"), failed: true }]],
  ["was refused", false, []],
])("the notice says that the call %s, without the tool's output", (words, approved, steps) => {
  const [turn, text] = [turnAfter(approved, steps), `The call refund({"order":"q"}) ${words}.`];
  expect([outcomeNotice(turn)?.text, lateResults(turn)]).toEqual([text, [text]]);
});

it("no notice quotes what a check has held back", () => {
  const turn = turnAfter(true, [], question("q", { held: { reply: reply("Held.") } }));
  expect(outcomeNotice(turn)).toBeUndefined();
  expect(lateResults(turn)).toEqual([expect.not.stringContaining("refund")]);
});

it("a report's text is a late result, but the notice has only the outcomes of its calls", () => {
  const settled = [
    { answer: answer("q", true), call: log.call("q"), outcome: "Ran.", failed: false },
  ];
  const cost = { inputTokens: 0, outputTokens: 0, costUsd: 0 };
  const report = {
    assistant: "billing",
    text: "Unchecked.",
    waiting: [],
    asked: [],
    settled,
    cost,
  };
  const turn = fold([{ type: "report", id: "r", ...report }, start("r")]).turn!;
  expect([lateResults(turn), outcomeNotice(turn)?.text]).toEqual([["Unchecked."], "Ran."]);
});
