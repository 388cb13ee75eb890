import { expect, test, vi } from "vitest";
import { getOrInsert } from "./objects.ts";

test("a value is created once for each key, even if it is falsy", () => {
  const map = new Map<string, number>();
  const create = vi.fn<() => number>(() => 0);
  expect(["a", "a", "b"].map((key) => getOrInsert(map, key, create))).toStrictEqual([0, 0, 0]);
  expect(create).toHaveBeenCalledTimes(2);
});
