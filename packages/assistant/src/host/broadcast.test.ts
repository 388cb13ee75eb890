import type { ConversationEntry } from "@plexus/core";
import { beforeEach, describe, expect, it, vi } from "vitest";
import { reply } from "../../../../test/support/entries.ts";
import type { Frame } from "../log/protocol/frames.ts";
import { Broadcast } from "./broadcast.ts";

const NOTE = { type: "note", value: 1 } as const;

function open() {
  const frames: Frame[] = [];
  const broadcast = new Broadcast((frame) => frames.push(frame), 4);
  const add = (position: number, event: ConversationEntry, bytes = 10, busy = true) =>
    broadcast.add({ event, position, at: 0 }, bytes, busy);
  const pieces = () => frames.flatMap((one) => ("text" in one ? [[one.offset, one.text]] : []));
  return { frames, broadcast, add, pieces };
}

beforeEach(() => void vi.useFakeTimers());

describe("entries", () => {
  it("are sent once they are stored, in frames that follow each other without a gap", () => {
    const { frames, broadcast, add } = open();
    add(5, NOTE);
    add(6, reply("One."));
    add(7, reply("Two."), 10, false);
    broadcast.stored(4);
    expect(frames).toEqual([]);

    broadcast.stored(6);
    broadcast.stored(7);

    expect(frames).toMatchObject([
      { after: 4, position: 6, busy: true, entries: [{ position: 6, event: { text: "One." } }] },
      { after: 6, position: 7, busy: false, entries: [{ position: 7, event: { text: "Two." } }] },
    ]);
  });

  it.each([
    [32 * 1024, true],
    [32 * 1024 + 1, false],
  ])("of 32 KiB and %i bytes travel in their frame: %s", (bytes, travel) => {
    const { frames, broadcast, add } = open();
    add(5, reply("One."), 32 * 1024);
    add(6, reply("Two."), bytes);
    broadcast.stored(6);
    expect(frames.map((frame) => "entries" in frame)).toEqual([travel]);
  });
});

describe("a draft", () => {
  it("sends its first piece at once, and gathers the pieces of the next 30 ms", () => {
    const { broadcast, pieces } = open();
    const tell = broadcast.beginDraft();
    for (const piece of ["a", "b", "c"]) tell(piece);
    vi.advanceTimersByTime(29);
    expect(pieces()).toEqual([[0, "a"]]);

    vi.advanceTimersByTime(100);
    tell("d");

    expect(pieces().join(" ")).toBe("0,a 1,bc 3,d");
    expect(broadcast.draft).toMatchObject({ text: "abcd", position: 4 });
  });

  it("sends its first piece at once, also right after a piece of the draft before", () => {
    const { broadcast, pieces } = open();
    broadcast.beginDraft()("a");
    broadcast.beginDraft()("b");
    broadcast.continueDraft({ number: -1, offset: 0, text: "c" });
    expect(pieces().join(" ")).toBe("0,a 0,b 0,c");
  });

  it("splits a long piece over several frames", () => {
    const { broadcast, pieces } = open();
    broadcast.beginDraft()("x".repeat(20_000));
    vi.runAllTimers();
    expect(pieces()).toEqual([
      [0, "x".repeat(16_384)],
      [16_384, "x".repeat(3_616)],
    ]);
  });

  it("replaces the one before, whose later pieces are dropped", () => {
    const { broadcast } = open();
    const old = broadcast.beginDraft();
    const { number } = broadcast.draft!;
    broadcast.beginDraft()("new");
    old("old");
    expect(broadcast.draft).toMatchObject({ text: "new" });
    expect(broadcast.draft!.number).not.toBe(number);
  });

  it("outlasts other entries, and ends when its reply is stored", () => {
    const { broadcast, add } = open();
    broadcast.beginDraft()("One");
    add(5, { type: "message", id: "m", text: "Hi", whileBusy: "wait" });
    add(6, reply("One."));
    broadcast.stored(5);
    expect(broadcast.draft).toMatchObject({ text: "One", position: 5 });
    broadcast.stored(6);
    expect(broadcast.draft).toBeNull();
  });

  it("of another process takes overlapping pieces once, and none behind a gap", () => {
    const { broadcast } = open();
    const lengths = [
      { number: 1, offset: 0, text: "abc" },
      { number: 1, offset: 1, text: "bcd" },
      { number: 1, offset: 5, text: "fgh" },
      { number: 1, offset: 4, text: "e" },
    ].map((piece) => broadcast.continueDraft(piece));
    expect([lengths, broadcast.draft!.text]).toEqual([[3, 4, 4, 5], "abcde"]);
    expect(broadcast.continueDraft({ number: 2, offset: 0, text: "x" })).toBe(1);
  });
});

it("an owner that has given the conversation back sends nothing more", () => {
  const { frames, broadcast, add } = open();
  const tell = broadcast.beginDraft();
  add(5, NOTE);
  broadcast.close();
  tell("late");
  broadcast.stored(5);
  expect(frames).toEqual([]);
});
