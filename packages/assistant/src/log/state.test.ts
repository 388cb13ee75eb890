import type { ConversationEntry, PromptMessage } from "@plexus/core";
import { encodeParts } from "@plexus/workflow";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import * as log from "../../../../test/support/entries.ts";
import { sized } from "../../../../test/support/size.ts";
import { apply, readState, threadStateOf } from "./state.ts";

const { anyLog, fold, message, start, reply, call, result, question, answer, note, end, failure } =
  log;
const runs = { numRuns: sized(150, 2_000) };
const WITHHELD =
  "[Note from the system, not from the user] A message of the user was withheld from you.";
const HANDOFF = { type: "handoff", turn: "t", from: "shop", to: "billing", guards: false } as const;
const answered = (id: string) => [message(id), start(id), reply(`re ${id}`), end()];
const calling = [message("a"), start("a"), reply("", { toolCalls: [call("c")] })];

const ids = (lists: (readonly { id: string }[])[]) => lists.map((of) => of.map(({ id }) => id));

const told = (outcome: string) =>
  `[Note from the system, not from the user] Your call refund({"order":"c"}) ${outcome}\nTell the user the outcome.`;

/** The texts of the messages, with the outputs in place of a tool's message. */
function textsOf(entries: readonly ConversationEntry[]): unknown[] {
  return fold(entries).messages.flatMap((one: PromptMessage) =>
    one.role === "tool" ? one.results.map(({ output }) => output) : [one.text],
  );
}

describe("the fold of any log", () => {
  it("is the same from a snapshot at any position", async () => {
    const property = fc.property(anyLog, fc.nat(), (entries, choice) => {
      const position = choice % (entries.length + 1);
      const parts = encodeParts([fold(entries.slice(0, position))], 512);
      const state = readState({ snapshot: { position, parts }, records: [] });
      for (const one of log.numbered(entries).slice(position)) apply(state, one, one.position - 1);
      expect(state).toEqual(fold(entries));
    });
    await fc.assert(property, runs);
  });

  it("has the results of each call right behind it, and no other result", async () => {
    const property = fc.property(anyLog, (entries) => {
      const { messages } = fold(entries);
      const calls = messages.map((one) => (one.role === "assistant" && one.toolCalls) || []);
      const results = messages.map((one) => (one.role === "tool" ? one.results : []));
      expect(ids([...results, []])).toEqual(ids([[], ...calls]));
    });
    await fc.assert(property, runs);
  });

  it("gives the model no message that checks have not passed, and no reply that they hold back", async () => {
    const property = fc.property(anyLog, (entries) => {
      expect(JSON.stringify(fold(entries).messages)).not.toMatch(/unchecked|private/);
    });
    await fc.assert(property, runs);
  });

  it("keeps nothing from before a deletion", async () => {
    const property = fc.property(anyLog, (entries) => {
      expect(fold([...entries, { type: "deleted", id: "d" }])).toEqual({
        ...fold([]),
        deletedAt: entries.length + 1,
        receipts: new Map([["d", [entries.length]]]),
      });
    });
    await fc.assert(property, runs);
  });

  it("leaves its entries unchanged, because readers get the same objects", async () => {
    const property = fc.property(anyLog, (entries) => {
      const copy = structuredClone(entries);
      fold(copy);
      expect(copy).toEqual(entries);
    });
    await fc.assert(property, runs);
  });
});

// A stored summary covers a number of messages, so these turns must never fold to other messages.
describe("a turn that c612fa50 has written folds as it did there", () => {
  const summary = { text: "So far.", decisions: [], covers: 2 };
  const regenerated = [
    { type: "regenerate", id: "r" },
    { ...start("r"), regenerates: "t" },
  ] as const;
  const asked = [...calling, question("c", { effect: "model.1.0" }), end()];
  const pending = expect.stringContaining("needs a person's approval");

  it.each<[string, ConversationEntry[], unknown[]]>([
    ["an empty reply is left out", [message("a"), start("a"), reply(" "), end()], ["a"]],
    ["a failed turn keeps its message", [message("a"), start("a"), failure("TIMEOUT")], ["a"]],
    ["an invalid request is dropped", [message("a"), start("a"), failure("INVALID_INPUT")], []],
    ["an unreadable file is dropped", [message("a"), start("a"), failure("X", "unsupported")], []],
    [
      "a filtered message is dropped with its summary",
      [
        ...answered("a"),
        message("b"),
        start("b"),
        note("s", ""),
        { ...failure("X", "refused"), summary },
      ],
      ["a", "re a"],
    ],
    [
      "a refusal behind a tool keeps the turn",
      [...calling, result("c", "model.1.0"), failure("X", "refused")],
      ["a", "", "done"],
    ],
    [
      "a refusal behind a hand-off keeps the calls before it",
      [...calling, result("c", "model.1.0"), HANDOFF, failure("X", "refused")],
      [WITHHELD, "", "done"],
    ],
    [
      "a call without a result gets a warning",
      [...calling, end({ status: "stopped" })],
      ["a", "", expect.stringContaining("It may have taken effect")],
    ],
    [
      "an approved call's result comes as a note",
      [...asked, answer("c", true), start("c"), result("c", "outcome.c"), end()],
      ["a", "", pending, told("was approved, and has run. Result: \n```\ndone\n```")],
    ],
    [
      "a refusal comes with its reason",
      [...asked, { ...answer("c", false), reason: "No." }, start("c"), end()],
      ["a", "", pending, told("was refused, and has not run. Reason: No.")],
    ],
    [
      "a blocked message leaves a note, and its notice does not",
      [
        message("a", { guarded: true }),
        start("a"),
        note("admission.a", null),
        reply("No.", { effect: "notice.a" }),
        end(),
      ],
      [WITHHELD],
    ],
    [
      "a steering message stands where the model has read it",
      [
        ...calling,
        message("b"),
        result("c", "model.1.0"),
        { type: "steer", turn: "t", inputs: ["b"], effect: "steer.2" },
        reply("Ok."),
        end(),
      ],
      ["a", "", "done", "b", "Ok."],
    ],
    [
      "a summary replaces the messages that it covers",
      [...answered("a"), message("b"), start("b"), reply("Ok."), end({ summary })],
      ["b", "Ok."],
    ],
    [
      "a regenerated answer replaces the last one",
      [...answered("a"), ...regenerated, reply("Again."), end()],
      ["a", "Again."],
    ],
    [
      "regenerating behind a dropped turn replaces the answer before it",
      [
        ...answered("a"),
        message("b"),
        start("b"),
        failure("INVALID_INPUT"),
        ...regenerated,
        reply("Again."),
        end(),
      ],
      ["a", "Again."],
    ],
  ])("%s", (_, entries, texts) => {
    expect(textsOf(entries)).toEqual(texts);
  });
});

describe("a refused turn", () => {
  const refused = [...answered("a"), message("b"), start("b")];

  it("stays in the history if it has recorded what the provider refuses", () => {
    const lessons = { model: "m", at: 0, omitted: ["b"], doubtful: [] };
    const entries = [...refused, note("refused", lessons), failure("X", "refused")];
    expect(textsOf(entries)).toEqual(["a", "re a", "b"]);
    expect(fold(entries).lessons).toEqual([lessons]);
  });

  it("that was dropped gives its message to the turn that retries it", () => {
    const retry = { ...start("r"), regenerates: "t", retries: true } as const;
    const entries = [
      ...refused,
      failure("INVALID_INPUT"),
      { type: "regenerate", id: "r" } as const,
    ];
    expect(textsOf([...entries, retry, reply("Ok."), end()])).toEqual(["a", "re a", "b", "Ok."]);
  });
});

describe("the state", () => {
  it("counts the hosts that were lost since the turn last recorded an effect", () => {
    const [lost, left] = [true, false].map((one) => ({ type: "takeover", lost: one }) as const);
    const entries = [message("a"), start("a"), lost!, left!, message("b"), lost!];
    expect(fold(entries).turn!.lost).toBe(2);
    expect(fold([...entries, note("check", null), lost!]).turn!.lost).toBe(1);
    // The cost of an embedding is no progress.
    expect(fold([...entries, note("unanswered.0", true), lost!]).turn!.lost).toBe(3);
  });

  it("remembers the assistant that asks here when another message follows", () => {
    const caller = { chain: ["shop"], conversation: "c", turn: "t" };
    expect(fold([message("a", { caller }), message("b")]).caller).toEqual(caller);
  });

  it("recognizes the last 1,000 commands", () => {
    const { receipts } = fold(
      Array.from({ length: 1_001 }, (_, i) => ({ type: "stop", id: `${i}` })),
    );
    expect([receipts.size, receipts.has("0"), receipts.get("1")]).toEqual([1_000, false, [1]]);
  });

  it("recognizes an older message for a day", () => {
    const stops = Array.from({ length: 1_500 }, (_, i) => ({ type: "stop", id: `${i}` }) as const);
    const state = fold([message("order"), ...stops]);
    expect([state.receipts.size, state.receipts.has("order")]).toEqual([1_501, true]);
    apply(state, { event: message("next"), position: 1_502, at: 25 * 3_600_000 }, 1_501);
    expect([state.receipts.size, state.receipts.has("order")]).toEqual([1_000, false]);
  });

  it("takes a message without a look at the other ids of its day", () => {
    const state = fold(Array.from({ length: 2_000 }, (_, i) => message(`${i}`)));
    let looks = 0;
    for (const receipt of state.receipts.values())
      Object.defineProperty(receipt, 2, { get: () => (looks++, 0) });
    apply(state, { event: message("next"), position: 2_001, at: 2_001 }, 2_000);
    expect([state.receipts.size, looks]).toEqual([2_001, 1]);
  });

  it("has the first 100 characters of the first message as its title", () => {
    const { title } = fold([message(` ${"x".repeat(99)}😀`), message("b")]);
    expect(title).toBe(`${"x".repeat(99)}\uFFFD`);
  });

  it("keeps the newest 100 files of the messages that summaries have replaced", () => {
    const files = Array.from({ length: 120 }, (_, i) => ({ mediaType: "image/png", url: `${i}` }));
    const summary = { text: "So far.", decisions: [], covers: 2 };
    const entries = [files.slice(0, 60), files.slice(60)].flatMap((attachments) => [
      message("a", { attachments }),
      start("a"),
      reply("Ok."),
      end({ summary }),
    ]);
    expect(fold(entries).summary).toMatchObject({ covered: 4, files: files.slice(20) });
  });

  it("carries a stop and the speaker over a hand-off, and has waiting messages checked for that speaker", () => {
    const stop = { type: "stop", id: "s" } as const;
    const state = fold([
      message("a"),
      start("a"),
      message("b"),
      stop,
      { ...HANDOFF, guards: true },
    ]);
    expect(state).toMatchObject({
      speaker: { assistant: "billing", guards: true },
      turn: { speaker: "billing", ending: "stopped", inputs: [{ id: "a", guarded: true }] },
      waiting: [{ id: "b", guarded: true }],
    });
  });

  it("leaves a message that a lost speaker has not checked to the assistant that takes over", () => {
    const back = { ...HANDOFF, from: "billing", to: "shop", back: true, guards: true } as const;
    const { turn } = fold([message("a", { guarded: true }), start("a"), back]);
    expect(turn!.inputs).toMatchObject([{ type: "message", id: "a", guarded: true }]);
  });

  it.each<[string, ConversationEntry[]]>([
    ["canceled", []],
    ["busy", [message("a")]],
    ["busy", calling],
    ["over", answered("a")],
    ["waiting", [...calling, question("c"), end()]],
    ["busy", [...calling, question("c"), end(), answer("c", false)]],
    ["over", [...calling, question("c", { through: "billing" }), end(), answer("c", true)]],
    ["busy", [{ type: "seat", is: "taken" }]],
  ])("tells the mesh that the thread is %s (%#)", (standing, entries) => {
    expect(threadStateOf(fold(entries))).toBe(standing);
  });
});
