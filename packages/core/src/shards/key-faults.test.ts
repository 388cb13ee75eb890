import { expect, test } from "vitest";
import { KeyFaults } from "./key-faults.ts";

/** Notes commands, 100 ms apart: `a` is a key of partition 0 that succeeds, `B` one of partition 1 that fails, and so on. */
function feed(faults: KeyFaults, commands: string, fromMs = 0, suspect = false): number {
  let now = fromMs;
  for (const letter of commands) {
    const key = letter.toLowerCase();
    const partition = (key.codePointAt(0)! - 97) % 4;
    faults.note(key !== letter, now, now, { key, partition, suspect });
    now += 100;
  }
  return now;
}

test("an owner fails a command when several keys of several partitions do", () => {
  const faults = new KeyFaults(() => 4);
  const now = feed(faults, "AAB");
  expect(faults.open).toBe(false);
  feed(faults, "C", now);
  expect(faults.open).toBe(true);
});

test("a key that fails again and again says nothing about the owner, nor does a partition", () => {
  const key = new KeyFaults(() => 4);
  feed(key, "AAAAAAAABBBBBBBBBBB");
  expect(key.open).toBe(false);
  const partition = new KeyFaults(() => 4);
  feed(partition, "AEIMQUAEIMQU");
  expect(partition.open).toBe(false);
  const only = new KeyFaults(() => 1);
  feed(only, "AEIMQU");
  expect(only.open).toBe(true);
});

test("a few keys that fail among many that work say nothing, however often they are tried", () => {
  const faults = new KeyFaults(() => 4);
  feed(faults, "XabcdYefghZijklXmnopYqrst".repeat(20));
  expect(faults.open).toBe(false);
});

test("an owner works again after ten successes in a row, or after a calm time", () => {
  const faults = new KeyFaults(() => 4);
  let now = feed(faults, "ABCDabcABCDabcdabcda");
  expect(faults.open).toBe(true);
  now = feed(faults, "b", now);
  expect(faults.open).toBe(false);
  now = feed(faults, "ABCDab", now);
  expect(faults.open).toBe(true);
  feed(faults, "c", now + 5_000);
  expect(faults.open).toBe(false);
});

test("a trial looks at what begins after it: two keys that fail are enough, or a few that work", () => {
  const faults = new KeyFaults(() => 4);
  let now = feed(faults, "ABCD");
  faults.try(now);
  faults.note(true, now - 1, now, { key: "a", partition: 0, suspect: false });
  now = feed(faults, "A", now);
  expect(faults.failsAgain).toBe(false);
  now = feed(faults, "B", now);
  expect(faults.failsAgain).toBe(true);
  faults.try(now);
  feed(faults, "abcd", now);
  expect(faults.open).toBe(false);
});

test("keys that have failed at the owner before are told of, but are no reason to pass them on", () => {
  const faults = new KeyFaults(() => 4);
  const now = feed(faults, "ABCD", 0, true);
  expect([faults.open, faults.isOwn]).toStrictEqual([true, false]);
  feed(faults, "EFG", now);
  expect(faults.isOwn).toBe(true);
});

test("an owner that has failed one command is as before when enough have succeeded", () => {
  const faults = new KeyFaults(() => 4);
  feed(faults, "Abcdefghijklmnopq");
  expect(faults.sound).toBe(false);
  feed(faults, "a", 10_000);
  expect(faults.sound).toBe(true);
});

test("a lucky streak does not clear a busy owner", () => {
  const faults = new KeyFaults(() => 4);
  const from = feed(faults, "ABCD");
  const cleared = Array.from({ length: 2_000 }, (_, n) => {
    const place = { key: `key ${n}`, partition: n % 4, suspect: false };
    return faults.note(n < 1_000 && n % 40 >= 20, from + n, from + n, place);
  });
  expect(cleared.indexOf(true)).toBe(1_300);
});
