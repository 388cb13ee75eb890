import { MeshError } from "@plexus/core";
import { expect, test } from "vitest";
import { ignoring, unlessConflict } from "./expected-errors.ts";

const conflict = new MeshError("CONFLICT", "Another process was faster.");
const timeout = new MeshError("TIMEOUT", "No answer.");

test("an error is ignored only if its code or a test expects it", () => {
  const handler = ignoring("CONFLICT", (error) => error instanceof RangeError);
  expect(handler(conflict)).toBeUndefined();
  expect(handler(new RangeError("too large"))).toBeUndefined();
  expect(() => handler(timeout)).toThrow(timeout);
});

test("a conditional write is true whatever it returns, false on a conflict, and rejects otherwise", async () => {
  expect(await unlessConflict(Promise.resolve())).toBe(true);
  expect(await unlessConflict(Promise.reject(conflict))).toBe(false);
  await expect(unlessConflict(Promise.reject(timeout))).rejects.toBe(timeout);
});
