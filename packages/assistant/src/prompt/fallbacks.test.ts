import type { PromptMessage } from "@plexus/core";
import { describe, expect, it } from "vitest";
import { png } from "../../../../test/support/files.ts";
import { fit } from "./fit.ts";
import type { History } from "./history.ts";
import {
  blamed,
  firstAttempt,
  nextGuess,
  smaller,
  type Attempt,
  type KnownRefusals,
} from "./fallbacks.ts";
import { omit } from "./omit.ts";
import type { Refusal } from "./refusal.ts";

const link = (name: string) => ({ mediaType: "image/png", name, url: `https://x.example/${name}` });
const photo = { mediaType: "image/png", name: "PHOTO", data: png(10, 10) };
const messages: PromptMessage[] = [
  { role: "user", text: "OLD", attachments: [link("LINK1"), link("LINK2"), photo] },
  { role: "assistant", text: "", toolCalls: [{ id: "1", name: "look", input: {} }] },
  { role: "tool", results: [{ id: "1", name: "look", output: "RESULT" }] },
  { role: "assistant", text: "REPLY" },
  { role: "user", text: "FAILED" },
  { role: "user", text: "NEW" },
];
const history: History = { messages, offset: 0, own: 5, files: [] };
const NOTHING: KnownRefusals = { omitted: [], suspects: [] };
const refusal = (cause: Refusal["cause"], message = ""): Refusal => {
  return { cause, message, blamesContent: true };
};

function attemptsAfter(refused: Refusal, known = NOTHING, of = history): Attempt[] {
  const all: Attempt[] = [];
  for (let last: Attempt | undefined = firstAttempt(of, known); last;) {
    last = nextGuess(of, known, last, refused, true);
    if (last) all.push(last);
  }
  return all;
}

/** The items that each attempt lacks. */
function lacks(attempts: readonly Attempt[]): string[] {
  const summary = { text: "SUMMARY", decisions: [], covers: 0, digest: "" };
  const items = ["SUMMARY", "OLD", "LINK1", "LINK2", "PHOTO", "RESULT", "REPLY", "FAILED", "NEW"];
  return attempts.map(({ omitted }) => {
    const prompt = fit(omit(history, omitted), summary, { total: Infinity, text: Infinity });
    const sent = JSON.stringify(prompt.messages).replaceAll(/\[Not shown[^\]]*]/g, "");
    return items.filter((item) => !sent.includes(item)).join(" ");
  });
}

describe("the guesses after a refusal", () => {
  it("go from the narrowest to the widest, and all keep the new message", () => {
    expect(lacks(attemptsAfter(refusal("filter")))).toEqual([
      "FAILED",
      "LINK1 LINK2",
      "LINK1 LINK2 PHOTO",
      "LINK1 LINK2 PHOTO RESULT REPLY FAILED",
      "OLD LINK1 LINK2 PHOTO RESULT REPLY FAILED",
      "SUMMARY OLD LINK1 LINK2 PHOTO RESULT REPLY FAILED",
    ]);
  });

  it("begin with the link that the provider names, or with the same request if it names nothing", () => {
    const named = refusal("invalid", "Error while downloading https://x.example/LINK2.");
    expect(lacks(attemptsAfter(named))[0]).toBe("LINK2");
    expect(lacks(attemptsAfter(refusal("invalid"))).slice(0, 2)).toEqual(["", "FAILED"]);
  });

  it("begin with the items that were refused before, and keep those out of all others", () => {
    const suspects = attemptsAfter(refusal("filter"))[0]!.omitted;
    const all = lacks(attemptsAfter(refusal("file"), { omitted: [], suspects }));
    expect(all.slice(0, 2)).toEqual(["FAILED", "LINK1 LINK2 FAILED"]);
  });

  it("doubt a filter that only the loss of the whole history satisfies", () => {
    const doubts = attemptsAfter(refusal("filter")).map(({ doubtful }) => doubtful === true);
    expect(doubts).toEqual([false, false, false, false, true, true]);
  });

  it("never give up the answered messages for a budget", () => {
    expect(lacks(attemptsAfter(refusal("budget"))).at(-1)).toBe("LINK1 LINK2 PHOTO FAILED");
  });

  it("do not exist for a first message", () => {
    const first = { ...history, messages: messages.slice(5), own: 0 };
    const known = firstAttempt(first, NOTHING);
    expect(nextGuess(first, NOTHING, known, refusal("invalid"), false)).toBeUndefined();
  });

  it("keep the calls of the running turn, so that the model does not make them again", () => {
    const running = { ...history, messages: messages.slice(0, 3), own: 0 };
    const widest = attemptsAfter(refusal("filter"), NOTHING, running).at(-1)!;
    expect(omit(running, widest.omitted).messages.slice(0, 2)).toEqual(messages.slice(0, 2));
  });
});

it("a refused message is blamed as a whole, unless its file is the likely cause", () => {
  const own = { ...history, messages: messages.slice(0, 1), own: 0 };
  const hasText = (cause: Refusal["cause"]) =>
    blamed(own, refusal(cause)).some((key) => key.startsWith("user."));
  expect([hasText("file"), hasText("filter"), hasText("size")]).toEqual([false, true, true]);
});

describe("the room after a prompt that was too long", () => {
  const first = firstAttempt(history, NOTHING);

  it("follows the context that the provider states", () => {
    const stated = { ...refusal("size"), contextTokens: 10_000 };
    expect(smaller(history, first, 500_000, stated).room).toBe(8_000);
  });

  it("comes down from the largest prompt to nothing in 14 steps", () => {
    let [attempt, steps] = [first, 0];
    for (; attempt.room !== 0; steps++) {
      attempt = smaller(history, attempt, attempt.room ?? 2_000_000, refusal("size"));
    }
    expect(steps).toBe(14);
  });
});
