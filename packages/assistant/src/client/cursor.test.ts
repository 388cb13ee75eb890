import type { VisibleEntry } from "@plexus/core";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { end, message, reply } from "../../../../test/support/entries.ts";
import { sized } from "../../../../test/support/size.ts";
import { Cursor } from "./cursor.ts";
import type { ConversationEvent } from "./events.ts";

const runs = { numRuns: sized(200, 10_000) };
/** Few letters, so that two texts often begin alike. */
const anyText = fc.string({ unit: fc.constantFrom("a", "b", "😀"), maxLength: 8 });

const read = (cursor: Cursor, event: VisibleEntry, position = 1) => [
  ...cursor.read({ event, position, at: 0 }),
];

/** Lets a draft grow by one UTF-16 code unit at a time. */
function write(cursor: Cursor, text: string): ConversationEvent[] {
  const draft = { text: "" };
  return text.split("").flatMap((unit) => {
    draft.text += unit;
    return Array.from(cursor.grown(draft));
  });
}

/** The text that a page shows after these events. */
function shown(events: readonly ConversationEvent[]): string {
  const kept = events.slice(events.findLastIndex(({ type }) => type === "retract") + 1);
  return kept.map((one) => (one.type === "text" ? one.text : "")).join("");
}

const typesOf = (events: readonly ConversationEvent[]) => events.map(({ type }) => type);

/** A cursor that has seen a text, and one that has only its position. */
function having(text: string): Cursor[] {
  const cursor = new Cursor();
  write(cursor, text);
  return [cursor, new Cursor(cursor.position)];
}

describe("a reader that resumes", () => {
  it("at any event gets exactly the rest of the reply", async () => {
    const property = fc.property(anyText, fc.boolean(), (text, seesDraft) => {
      const first = new Cursor();
      const events = [...write(first, text), ...read(first, reply(text))];
      for (const [index, { position }] of events.slice(0, -1).entries()) {
        const cursor = new Cursor(position);
        const rest = [...write(cursor, seesDraft ? text : ""), ...read(cursor, reply(text))];
        expect(typesOf(rest)).not.toContain("retract");
        expect(shown(rest)).toBe(shown(events.slice(index + 1)));
        expect(cursor.position).toBe("1");
      }
    });
    await fc.assert(property, runs);
  });

  it("gets a retraction exactly if the reply does not begin with the text that it has seen", async () => {
    const property = fc.property(anyText, anyText, (seen, text) => {
      for (const cursor of having(seen)) {
        const events = read(cursor, reply(text));
        const continues = text.startsWith(seen);
        expect(typesOf(events).includes("retract")).toBe(!continues);
        expect(shown(events)).toBe(continues ? text.slice(seen.length) : text);
      }
    });
    await fc.assert(property, runs);
  });

  it("tells another text of the same length by its hash", () => {
    const [, resumed] = having("Pay 10");
    expect(write(resumed!, "Pay 99 now").slice(0, 2)).toMatchObject([
      { type: "retract", position: "0" },
      { type: "text", text: "Pay 99" },
    ]);
  });

  it("understands a position that an earlier release has given out", () => {
    expect(read(new Cursor("0.5.m3bicr"), reply("hello world"))).toMatchObject([
      { type: "text", text: " world" },
      { type: "reply", position: "1" },
    ]);
  });
});

it("the pieces add up to the reply, however often the model begins anew and the reader reconnects", async () => {
  const attempts = fc.array(fc.tuple(anyText, fc.boolean()), { maxLength: 4 });
  const property = fc.property(attempts, anyText, (drafts, text) => {
    let cursor = new Cursor();
    const events = drafts.flatMap(([draft, reconnects]) => {
      if (reconnects) cursor = new Cursor(cursor.position);
      return write(cursor, draft);
    });
    events.push(...read(cursor, reply(text)));
    expect(shown(events)).toBe(text);
    const pieces = events.flatMap((one) => (one.type === "text" ? one.text : []));
    expect(pieces.filter((piece) => piece === "" || !piece.isWellFormed())).toEqual([]);
  });
  await fc.assert(property, runs);
});

it("a repeated draft gives no event until it goes further, and is retracted as soon as it differs", () => {
  expect(write(having("abc")[0]!, "abcd")).toMatchObject([{ type: "text", text: "d" }]);
  expect(write(having("abc")[0]!, "ax")).toMatchObject([{ type: "retract" }, { text: "ax" }]);
});

it.each([end(), { type: "deleted", id: "d" } as const])(
  "a $type retracts unfinished text, and only that",
  (entry) => {
    expect(typesOf(read(having("abc")[0]!, entry))).toEqual(["retract", entry.type]);
    expect(typesOf(read(new Cursor(), entry))).toEqual([entry.type]);
  },
);

it("a message that arrives during a draft keeps the text in its position", () => {
  const [event] = read(having("abc")[0]!, message("m"), 7);
  expect(event!.position).toMatch(/^7\.3\./);
  expect(shown(read(new Cursor(event!.position), reply("abcd"), 8))).toBe("d");
});

it.each(["", "x", "-1", "1.", "1.2", "1.0.a", "1.2.A", " 1", "1".repeat(16), 5])(
  "%j is refused as a position",
  (position) => {
    expect(() => new Cursor(position as string)).toThrow(/is not a position/);
  },
);
