import { execFileSync } from "node:child_process";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { ChurnMap, ChurnSet } from "./churn.ts";

test("it holds what a Map holds, in the same order", async () => {
  const steps = fc.array(fc.tuple(fc.boolean(), fc.nat(5)), { minLength: 300, maxLength: 600 });
  await fc.assert(
    fc.property(steps, (all) => {
      const [churn, map] = [new ChurnMap<number, number>(), new Map<number, number>()];
      const told = [churn, map].map((one) =>
        all.map(([sets, key], n) =>
          sets ? one.set(key, n).size : [one.get(key), one.delete(key)],
        ),
      );
      expect(told[0]).toEqual(told[1]);
      expect([[...churn], [...churn.values()]]).toEqual([[...map], [...map.values()]]);
    }),
  );
});

test("a loop that removes members, its own and later ones, sees each other one once", () => {
  const set = new ChurnSet<number>();
  for (let n = 0; n < 1_000; n++) set.add(n);
  const seen: number[] = [];
  for (const n of set) {
    seen.push(n);
    set.delete(n);
    set.delete(n + 1);
  }
  expect(seen).toEqual(Array.from({ length: 500 }, (_, n) => 2 * n));
  expect(set.size).toBe(0);
});

test("after a full collection, what passes through it still dies young", () => {
  const script = `
    const { ChurnMap } = await import(${JSON.stringify(new URL("churn.ts", import.meta.url))});
    const { getHeapSpaceStatistics } = await import("node:v8");
    const old = () => getHeapSpaceStatistics().find((one) => one.space_name === "old_space").space_used_size;
    const map = new ChurnMap();
    gc(); gc();
    const before = old();
    for (let n = 0; n < 5000; n++) {
      map.set(n, "x".repeat(200).split(""));
      map.delete(n - 16);
      if (n % 500 === 0) gc({ type: "minor" });
    }
    console.log(old() - before);`;
  const args = ["--expose-gc", "--input-type=module", "-e", script];
  // 8 MB pass; of a Map, more than 4 stay.
  expect(Number(execFileSync(process.execPath, args, { encoding: "utf8" }))).toBeLessThan(1e6);
});
