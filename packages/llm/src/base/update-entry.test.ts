import { expect, test } from "vitest";
import { localFleet } from "./local-fleet.ts";
import { putIf, updateEntry } from "./update-entry.ts";

test("concurrent updates of an entry all count", async () => {
  const bucket = localFleet().bucket("counts");
  const add = () => updateEntry<number>(bucket, "n", (n = 0) => n + 1);
  expect(await Promise.all([add(), add(), add()])).toEqual([1, 2, 3]);
  expect(await updateEntry(bucket, "n", () => undefined)).toBeUndefined();
  expect(await putIf(bucket, "n", 0, 0)).toBe(false);
  expect(await bucket.get("n")).toMatchObject({ value: 3 });
});
