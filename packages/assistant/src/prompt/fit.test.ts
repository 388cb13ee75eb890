import { attachmentsOf, type Attachment, type PromptMessage, type Summary } from "@plexus/core";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { pdf, png } from "../../../../test/support/files.ts";
import { systemNote } from "../log/transcript.ts";
import { fit, floorOf, summaryLimit } from "./fit.ts";
import { counted, fileKey, messageKey, resultKey, type History } from "./history.ts";
import { omit } from "./omit.ts";

const words = (tokens: number, word = "abc ") => word.repeat(tokens);
const user = (text: string, ...attachments: Attachment[]): PromptMessage => {
  return { role: "user", text, ...(attachments.length > 0 && { attachments }) };
};
const reply = (text: string): PromptMessage => ({ role: "assistant", text });
const step = (id: string, output: unknown): PromptMessage[] => [
  { role: "assistant", text: "", toolCalls: [{ id, name: "look", input: {} }] },
  { role: "tool", results: [{ id, name: "look", output }] },
];
const picture = (name: string, bytes?: number): Attachment => {
  return { mediaType: "image/png", name, data: png(1_200, 1_000, bytes) };
};
const contract = { mediaType: "application/pdf", name: "lease.pdf", data: pdf(20) };

/** A history whose running turn begins with its last message of the user. */
function historyOf(messages: PromptMessage[], files: Attachment[] = []): History {
  return { messages, files, offset: 0, own: messages.findLastIndex(({ role }) => role === "user") };
}
const summaryOf = (covers: number): Summary => {
  return { text: "They talked.", decisions: [], covers, digest: "" };
};
function fitted(history: History, total: number, summary?: Summary, omitted: string[] = []) {
  const prompt = fit(omit(history, omitted), summary, { total, text: Infinity });
  const names = prompt.messages.flatMap(attachmentsOf).map(({ name }) => name);
  return { ...prompt, names, leftOut: counted(prompt.gaps), text: JSON.stringify(prompt.messages) };
}

describe("a prompt", () => {
  it("is the history itself while that fits", () => {
    const history = historyOf([user("Hi", picture("a")), reply("Hello"), user("More")]);
    const { messages, leftOut } = fitted(history, 10_000);
    expect(messages.map((one, at) => one === history.messages[at])).toEqual([true, true, true]);
    expect(leftOut).toEqual([]);
  });

  it.each([
    ["files", (n: number) => user("Look", picture(`${n}`)), { total: 60_000, text: Infinity }],
    ["messages", () => user(words(100)), { total: Infinity, text: 4_000 }],
  ])("that is to be steady lets old %s give way in batches", (_, ask, room) => {
    const all = Array.from({ length: 80 }, (_one, n) => [ask(n), reply("Yes")]).flat();
    const beginnings = (steady: boolean) => {
      const prompts = Array.from({ length: 32 }, (_one, n) =>
        fit(omit(historyOf(all.slice(0, 97 + 2 * n)), []), undefined, { ...room, steady }),
      );
      return new Set(prompts.map(({ gaps }) => gaps.length)).size;
    };
    expect(beginnings(false)).toBe(32);
    expect(beginnings(true)).toBeLessThan(6);
  });

  it("keeps the files of summarized messages beside the summary", () => {
    const history = historyOf(
      [user("Read", contract), reply("Done"), user("More")],
      [picture("a")],
    );
    const { names, text, leftOut } = fitted(history, 100_000, summaryOf(2));
    expect(names).toEqual(["a", "lease.pdf"]);
    expect(text).toMatch(/They talked.*More/);
    expect(leftOut).toEqual([]);
  });

  it("loses its oldest files first, and names them", () => {
    const turns = ["a", "b", "c"].flatMap((name) => [user("Look", picture(name)), reply("Seen")]);
    const { names, text, leftOut } = fitted(historyOf([...turns, user("And?")]), 3_500);
    expect(names).toEqual(["b", "c"]);
    expect(text).toContain("too large for your context: a, image/png");
    expect(leftOut).toEqual([{ what: "file", name: "a", why: "size", count: 1 }]);
  });

  it("keeps an old small file when a newer one can never fit", () => {
    const history = historyOf([
      user("1", picture("a")),
      reply("."),
      user("2", contract),
      reply("."),
      user("3"),
    ]);
    expect(fitted(history, 8_000).names).toEqual(["a"]);
  });

  it("holds at most 22 MB of files, and the new message's in any case", () => {
    const [a, b, c] = ["a", "b", "c"].map((name) => picture(name, 10_000_000));
    const history = historyOf([
      user("1", a!),
      reply("."),
      user("2", b!),
      reply("."),
      user("3", c!),
    ]);
    expect(fitted(history, Infinity).names).toEqual(["b", "c"]);
  });

  it("cuts a long result before it drops a message, and cuts a late result too", () => {
    const late = systemNote(
      `Your call pay({}) was approved, and has run. Result: ${words(9_000)}end`,
    );
    const history = historyOf([user("First"), ...step("1", words(9_000)), reply("Done"), late]);
    const { text, tokens, leftOut } = fitted(history, 4_000);
    expect(tokens).toBeLessThanOrEqual(4_000);
    expect(text).toMatch(/First.*was cut.*Done.*has run.*was cut.*end/);
    expect(leftOut).toEqual([
      { what: "result", name: "look", why: "size", shortened: true, count: 1 },
      { what: "result", why: "size", shortened: true, count: 1 },
    ]);
  });

  it("cuts a result in the same way while the conversation grows", () => {
    const before = [user("First"), ...step("1", words(9_000)), reply("Done"), user("Next")];
    const after = [...before, reply(words(100)), user("Again")];
    const [one, two] = [before, after].map((all) => fitted(historyOf(all), 4_000).messages[2]);
    expect(two).toEqual(one);
  });

  it("has notes for refused items, and never loses the newest message or its file", () => {
    const [old, own] = [picture("old"), picture("own")];
    const history = historyOf([
      user("Hi", old),
      ...step("1", "secret"),
      user("Bad"),
      user("New", own),
    ]);
    const keys = [
      fileKey(old),
      fileKey(own),
      resultKey(history, 2),
      ...[3, 4].map((at) => messageKey(history, at)),
    ];
    const { text, names, leftOut } = fitted(history, Infinity, undefined, keys);
    expect(text).toMatch(/Hi.*could not read it: old.*call has ended.*message is left out.*New/);
    expect(text).not.toMatch(/secret|Bad/);
    expect(names).toEqual(["own"]);
    expect(leftOut.map(({ what }) => what)).toEqual(["file", "result", "message"]);
  });

  it("fits any room that holds the new message, keeps each call with its result, and tells each loss", async () => {
    const size = fc.constantFrom(3, 300, 3_000);
    const exchange = fc.tuple(size, size, fc.option(size), fc.boolean());
    const property = fc.property(
      fc.array(exchange, { maxLength: 12 }),
      size,
      fc.integer({ min: 400, max: 20_000 }),
      (exchanges, own, room) => {
        const request = user(words(own, "new "));
        const earlier = exchanges.flatMap(([said, answered, result, hasFile], at) => [
          user(words(said), ...(hasFile ? [picture(`p${at}`)] : [])),
          ...(result === null ? [] : step(String(at), words(result))),
          reply(words(answered)),
        ]);
        const history = historyOf([...earlier, request]);
        const whole = fitted(history, Infinity);
        const { messages, tokens, leftOut } = fitted(history, floorOf(history) + room);
        expect(messages.at(-1)).toBe(request);
        // The notes about dropped items are not counted against the room.
        expect(tokens).toBeLessThanOrEqual(floorOf(history) + room + 50);
        expect(leftOut.length > 0).toBe(whole.tokens > floorOf(history) + room);
        const calls = messages.flatMap((one) => (one.role === "assistant" && one.toolCalls) || []);
        const results = messages.flatMap((one) => (one.role === "tool" ? one.results : []));
        expect(results.map(({ id }) => id)).toEqual(calls.map(({ id }) => id));
      },
    );
    await fc.assert(property, { numRuns: 300 });
  });
});

it("a summary begins earlier to make room for a file, unless that file can never fit", () => {
  const history = historyOf([user("Read", contract)]);
  expect([60_000, 16_000, Infinity].map((room) => summaryLimit(history, room))).toEqual([
    15_000,
    12_000,
    Infinity,
  ]);
});
