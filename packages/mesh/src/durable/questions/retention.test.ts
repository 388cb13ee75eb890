import { encodePayload } from "@plexus/core";
import { expect, test } from "vitest";
import type { Note } from "./note.ts";
import { MAX_BYTES, droppedPrint, pruned, wasAskedAs, withRoom } from "./retention.ts";

const DAY_MS = 86_400_000;
const NOW = 100 * DAY_MS;
const long = (id: string): string => id.padEnd(30_000, ".");
const ids = (notes: readonly Note[]): string[] => notes.map(({ id }) => id);
const bodiless = (notes: readonly Note[]): string[] =>
  ids(notes.filter(({ asked }) => droppedPrint(asked!.value) !== undefined));

function open(id: string, value = long(id)): Note {
  return { id, at: NOW, asked: { from: "desk", value, schema: {}, askedAt: 0 } };
}

function answered(note: Note, agoMs: number, answer: unknown = true, more?: Partial<Note>): Note {
  return { ...note, closed: { state: "answered", at: NOW - agoMs, answer }, readers: [], ...more };
}

/** Returns `count` records, of which each is older than the one before. */
function series(count: number, make: (id: string, agoMs: number) => Note): Note[] {
  return Array.from({ length: count }, (_, n) => make(`q${n}`, n + 1));
}

test("a shard with room keeps every body", () => {
  const notes = series(8, (id, agoMs) => answered(open(id), agoMs));
  expect(withRoom(notes, NOW)).toBe(notes);
});

test("the oldest closed questions lose their bodies, and keep their answers", () => {
  const notes = [open("new"), ...series(9, (id, agoMs) => answered(open(id), agoMs)), open("old")];
  const kept = withRoom(notes, NOW);
  expect(bodiless(kept)).toEqual(["q6", "q7", "q8"]);
  expect(kept.map(({ closed }) => closed)).toEqual(notes.map(({ closed }) => closed));
  expect(encodePayload(kept).length).toBeLessThanOrEqual(MAX_BYTES);
  const { value } = kept.at(-2)!.asked!;
  expect([wasAskedAs(value, long("q8")), wasAskedAs(value, long("q7"))]).toEqual([true, false]);
});

test("a question that has expired unseen counts as closed", () => {
  const notes = series(9, (id, agoMs) => ({ ...open(id), expiry: { at: NOW + 8 - agoMs } }));
  expect(bodiless(withRoom(notes, NOW))).toEqual(["q8"]);
});

test("large answers give way, but not small ones or those that work awaits", () => {
  const large = (id: string, agoMs: number, more?: Partial<Note>) =>
    answered(open(id, "?"), agoMs, long(id), more);
  const notes = [
    ...series(8, large),
    large("unread", 100, { readers: ["task"] }),
    large("of 0.7.0", 101, { dependents: [{ work: "task", nonce: "n" }], readers: undefined }),
    answered(open("small", "?"), 102),
    large("read", 103, { dependents: [{ work: "task", nonce: "n" }], readers: [] }),
  ];
  const newest = ["q0", "q1", "q2", "q3", "q4", "q5"];
  expect(ids(withRoom(notes, NOW))).toEqual([...newest, "unread", "of 0.7.0", "small"]);
});

test("thousands of small answers give way too", () => {
  const kept = withRoom(
    series(4_000, (id, agoMs) => answered(open(id, "?"), agoMs)),
    NOW,
  );
  expect(encodePayload(kept).length).toBeLessThanOrEqual(MAX_BYTES);
  expect(kept.at(-1)!.id).toBe(`q${kept.length - 1}`);
});

test("open questions do not push out the few answers of their shard", () => {
  const notes = [...series(9, (id) => open(id)), answered(open("done", "?"), 1)];
  expect(withRoom(notes, NOW)).toEqual(notes);
});

test("an answer that work awaits outlasts the day for which others are kept", () => {
  const notes = [
    ...series(50, (id) => answered(open(id, "?"), 2 * DAY_MS)),
    answered(open("unread", "?"), 29 * DAY_MS, true, { readers: ["task"] }),
    answered(open("leaked", "?"), 31 * DAY_MS, true, { readers: ["task"] }),
  ];
  expect(ids(pruned(notes, NOW)).slice(39)).toEqual(["q39", "unread"]);
});
