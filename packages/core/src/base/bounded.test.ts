import { expect, test } from "vitest";
import { BoundedMap, BoundedSet } from "./bounded.ts";

test("a full map evicts the key that was set longest ago", () => {
  const map = new BoundedMap<string, number>(2);
  map.set("a", 1).set("b", 2).set("a", 3).set("c", 4);
  expect([...map]).toEqual([
    ["a", 3],
    ["c", 4],
  ]);
});

test("a map keeps its limit when a lookup inserts", () => {
  const map = new BoundedMap<string, number>(2);
  for (const key of ["a", "b", "c"]) map.getOrInsertComputed(key, () => 1);
  expect([map.getOrInsert("c", 2), map.getOrInsert("d", 2)]).toEqual([1, 2]);
  expect([...map.keys()]).toEqual(["c", "d"]);
});

test("a full set evicts the member that was added longest ago", () => {
  const set = new BoundedSet<string>(2);
  set.add("a").add("b").add("a").add("c");
  expect([...set]).toEqual(["a", "c"]);
});
