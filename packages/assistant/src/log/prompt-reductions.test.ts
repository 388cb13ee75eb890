import type { TurnEndEntry } from "@plexus/core";
import { describe, expect, it } from "vitest";
import { end, failure, fold, message, note, start } from "../../../../test/support/entries.ts";
import { recall, type PromptReduction } from "./prompt-reductions.ts";

const HOUR = 3_600_000;
const about = (model: string, ...omitted: string[]): PromptReduction => ({
  model,
  at: 0,
  omitted,
  doubtful: [],
});
const turnWith = (effect: string, lessons: PromptReduction, last: TurnEndEntry) => [
  message("a"),
  start("a"),
  note(effect, lessons),
  last,
];

describe("a conversation", () => {
  it("keeps the newest lessons about each of its last four models", () => {
    const all = [
      about("a"),
      about("b"),
      about("c", "old"),
      about("d"),
      about("e"),
      about("c", "new"),
    ];
    const { lessons } = fold(all.flatMap((one) => turnWith("lessons.1", one, end())));
    expect(lessons).toEqual([about("b"), about("d"), about("e"), about("c", "new")]);
  });

  it("blames a message only if the turn has failed", () => {
    const blame = about("a", "message");
    expect(fold(turnWith("refused", blame, end())).lessons).toBeUndefined();
    expect(fold(turnWith("refused", blame, failure("X"))).lessons).toEqual([blame]);
  });
});

describe("a turn", () => {
  const all = [{ ...about("a", "sure", "unsure"), room: 500, doubtful: ["unsure"] }];

  it("leaves out the items that its model has refused, and tries the doubtful ones again", () => {
    expect(recall(all, "a", HOUR - 1)).toEqual({
      room: 500,
      omitted: ["sure"],
      suspects: ["unsure"],
    });
  });

  it.each([
    ["after an hour", "a", HOUR],
    ["to another model", "b", 0],
  ])("sends everything %s", (_, model, now) => {
    expect(recall(all, model, now)).toEqual({ omitted: [], suspects: ["sure", "unsure"] });
  });
});
