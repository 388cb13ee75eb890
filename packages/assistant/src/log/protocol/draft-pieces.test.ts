import { afterEach, expect, it, vi } from "vitest";
import { addPiece, batchOf, extend, partsOfDraft, piecesIn } from "./draft-pieces.ts";

afterEach(() => void vi.restoreAllMocks());

it("carries 10,000 pieces and a large file in bounded batches, and parses each piece once", () => {
  const [written, received]: [string[], string[]] = [[], []];
  const file = { type: "file", mediaType: "image/png", url: "🌞".repeat(100_000) } as const;
  addPiece(written, [0, { type: "reasoning-start", id: "r" }]);
  for (let i = 0; i < 10_000; i++)
    addPiece(written, [0, { type: "reasoning-delta", id: "r", delta: "a\n" }]);
  addPiece(written, [2, file]);
  const parse = vi.spyOn(JSON, "parse");
  for (let next = 0; received.length < written.length;) {
    const batch = batchOf(written, received.length)!;
    expect(batch.list.join("").length).toBeLessThan(32 * 1024);
    extend(received, batch);
    for (const [, behind] of piecesIn(received, next)) next = behind;
  }
  expect(parse).toHaveBeenCalledTimes(10_002);
  const reasoning = { type: "reasoning", id: "r", text: "a\n".repeat(10_000) };
  expect(partsOfDraft("Hi", received)).toEqual([reasoning, { type: "text", length: 2 }, file]);
});

it("takes a repeated batch once, and tells of a gap", () => {
  const received = ["a", "b"];
  expect(extend(received, { offset: 1, list: ["b", "c"] })).toBe(true);
  expect(extend(received, { offset: 4, list: [] })).toBe(false);
  expect(received).toEqual(["a", "b", "c"]);
});
