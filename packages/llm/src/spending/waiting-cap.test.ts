import { setImmediate } from "node:timers/promises";
import { expect, it } from "vitest";
import { NO_USAGE } from "../base/usage.ts";
import type { Reservation } from "./reservation.ts";
import { WaitingCap } from "./waiting-cap.ts";

const needFor = (tokens: number) => ({ nanoUsd: tokens, tokens });

/** Starts nine calls under a cap of 9,000 tokens, ends the first with 1,000, and returns those that run then. */
async function afterFirstAnswer(streamedBytes: number, isVisible = true): Promise<Reservation[]> {
  const cap = new WaitingCap(() => undefined);
  const attempt = { model: "m", least: 100, most: 50_000, needFor, isVisible };
  const running: Reservation[] = [];
  for (let at = 0; at < 9; at++)
    void cap
      .reserve([needFor(9_000)], attempt, new AbortController().signal)
      .then((one) => running.push(one));
  await setImmediate();
  expect(running).toHaveLength(1);
  const first = running.pop()!;
  first.covers!(streamedBytes);
  await first.settle(needFor(1_000), { ...NO_USAGE, outputTokens: 1_000 });
  await setImmediate();
  return running;
}

it("a model runs alone if it may hide output, or has billed more than it streamed", async () => {
  expect(await afterFirstAnswer(4_000, false)).toHaveLength(1);
  expect(await afterFirstAnswer(40)).toHaveLength(1);
});

it("streamed answers grow side by side until together they reach the cap", async () => {
  const running = await afterFirstAnswer(4_000);
  expect(running.map((one) => one.covers!(9_000))).toEqual([true, true, false, false]);
});
