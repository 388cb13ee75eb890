import type { Envelope } from "@plexus/core";
import { expect, test } from "vitest";
import { EarlyResults } from "./early-results.ts";

const resultOf = (id: string, bytes = 1) => ({ id, payload: new Uint8Array(bytes) }) as Envelope;

test("a result that nobody awaits is kept for at least 30 s, and forgotten within a minute", () => {
  const early = new EarlyResults();
  for (let second = 0; second <= 90; second++) {
    early.expect(`${second}`, second * 1_000);
    early.offer(resultOf(`${second}`));
  }
  expect(early.take("30")).toBeUndefined();
  expect(early.take("60")).toEqual({ result: resultOf("60") });
  expect(early.take("60")).toBeUndefined();
});

test("a task counts as unfinished only if no result of it has been dropped", () => {
  const early = new EarlyResults();
  for (const id of ["running", "large"]) early.expect(id, 0);
  early.offer(resultOf("large", 20_000));
  early.offer(resultOf("unexpected"));
  expect(early.take("running")).toEqual({ result: undefined });
  expect(early.take("large")).toBeUndefined();
  expect(early.take("unexpected")).toBeUndefined();
});
