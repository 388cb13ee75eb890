import type { ConversationEntry, StoredRecord } from "@plexus/core";
import { MemoryCheckpointer, RunLog, encodeParts } from "@plexus/workflow";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import * as log from "../../../../test/support/entries.ts";
import { sized } from "../../../../test/support/size.ts";
import { visible } from "../log/protocol/frames.ts";
import { readPage, readRest, type HistoryPage } from "./history.ts";

const { anyLog, fold, numbered, message, start, reply, end } = log;
const runs = { numRuns: sized(80, 1_000) };
const DELETED = { type: "deleted", id: "d" } as const;

const turns = (count: number): ConversationEntry[] =>
  Array.from({ length: count }, (_, i) => [
    message(`${i}`),
    start(`${i}`),
    reply("Ok."),
    end(),
  ]).flat();

/** Stores entries with a snapshot behind every `gap` of them. Nothing is erased, as if each deletion had been interrupted. */
async function stored(entries: readonly ConversationEntry[], gap = Infinity) {
  const memory = new MemoryCheckpointer();
  await using owned = await memory.own("chat");
  const options = { mode: "exit", now: () => 0, preface: undefined } as const;
  const writer = new RunLog(owned, { ...options, stored: await memory.read("chat") });
  for (const { event, position } of numbered(entries)) {
    await owned.append(writer.encode(event).records);
    if (position % gap > 0) continue;
    await owned.snapshot(position, encodeParts([fold(entries.slice(0, position))], 65_536));
  }
  const store = Object.assign(memory, {
    summary: async () => ({ position: entries.length }),
    async *readOnwards(thread: string, position: number): AsyncGenerator<readonly StoredRecord[]> {
      const { records } = await memory.read(thread, { whole: true });
      for (let from = position; from < records.length; from += 50)
        yield records.slice(from, from + 50);
    },
  });
  return { store, thread: "chat" };
}

/** The visible events behind a position, from the last deletion on. */
function eventsOf(entries: readonly ConversationEntry[], after = 0) {
  return numbered(entries)
    .slice(
      Math.max(
        after,
        entries.findLastIndex(({ type }) => type === "deleted"),
      ),
    )
    .flatMap(visible)
    .map(({ event, position }) => Object.assign(event, { position: String(position), at: 0 }));
}

const countOf = ({ events }: HistoryPage, type: string) =>
  events.filter((one) => one.type === type).length;

describe("the pages of a history", () => {
  it("hold each event since the last deletion once, in whole turns, wherever the snapshots are", async () => {
    const [anyGap, anySize] = [fc.integer({ min: 3, max: 40 }), fc.integer({ min: 1, max: 3 })];
    const property = fc.property(anyLog, anyGap, anySize, async (entries, gap, size) => {
      const source = await stored(entries, gap);
      const pages = [await readPage(source, { turns: size })];
      while (pages[0]!.earlier !== undefined) {
        expect(countOf(pages[0]!, "turn-start")).toBe(size);
        pages.unshift(await readPage(source, { turns: size, before: pages[0]!.earlier }));
        expect(pages[0]!.events.at(-1)).toMatchObject({
          type: "turn-end",
          position: pages[0]!.position,
        });
      }
      const expected = eventsOf(entries).filter(({ type }) => type !== "deleted");
      expect(pages.flatMap(({ events }) => events)).toEqual(expected);
      expect(pages.at(-1)!.position).toBe(String(entries.length));
    });
    await fc.assert(property, runs);
  });

  it("have 20 turns by default", async () => {
    const page = await readPage(await stored(turns(21)), {});
    expect([countOf(page, "turn-end"), page.earlier]).toEqual([20, "4"]);
  });

  it("are empty before a deletion, even for a position from before it", async () => {
    const source = await stored([...turns(2), DELETED, ...turns(1)]);
    expect(await readPage(source, { before: "4" })).toEqual({ events: [], position: "9" });
  });

  it.each([0, 1.5, Number.NaN])("cannot have %d turns", async (size) => {
    await expect(readPage(await stored([]), { turns: size })).rejects.toThrow(/whole number/);
  });
});

describe("the rest of a history", () => {
  it("holds exactly the events behind any position, and none from before a deletion", async () => {
    const anyGap = fc.integer({ min: 3, max: 40 });
    const property = fc.property(anyLog, anyGap, fc.nat(), async (entries, gap, choice) => {
      const after = choice % (entries.length + 1);
      expect(await readRest(await stored(entries, gap), String(after))).toEqual({
        events: eventsOf(entries, after),
        position: String(entries.length),
      });
    });
    await fc.assert(property, runs);
  });

  it.each([0, 7, 130])(
    "is the same for a reader at %i that is hundreds of entries behind",
    async (after) => {
      const entries = [...turns(30), DELETED, ...turns(70)];
      const { events, position } = await readRest(await stored(entries, 100), String(after));
      expect([events, position]).toEqual([eventsOf(entries, after), "401"]);
    },
  );
});
