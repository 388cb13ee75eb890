import { expect, test } from "vitest";
import { MeshError } from "../base/errors.ts";
import { AwaitedResults } from "./awaited-results.ts";
import { withFacts } from "../outages/failure-facts.ts";

test.each([
  ["a task's failure", true, ["paid"]],
  ["an error of its own", false, ["paid", "packed", "labeled"]],
])("a handler that ends with %s keeps the right results", async (_, passesOn, expected) => {
  const kept: unknown[] = [];
  const keepFirst = async (_name: string, value: unknown) => kept.push(value);
  const results = new AwaitedResults({ earlier: () => [], keepFirst, warn: () => undefined });
  for (const id of ["paid", "packed", "labeled"]) {
    const isFailure = id !== "paid";
    results.add(id, { ids: [id], version: 1, isFailure, copy: async () => id });
  }
  const error = new MeshError("AGENT_FAILED", "No box.");
  if (passesOn) withFacts(error, { failedTask: "packed" });
  await results.interrupted(error);
  expect(kept).toEqual(expected);
});
