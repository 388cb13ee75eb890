import { expect, it } from "vitest";
import { NO_USAGE } from "../base/usage.ts";
import { WaitingCap } from "./waiting-cap.ts";

const needFor = (tokens: number) => ({ nanoUsd: tokens, tokens });

it("an answer that seems to reach the cap uses it up only if its real cost stays unknown", async () => {
  const cap = new WaitingCap(() => undefined);
  const attempt = { model: "m", least: 100, most: 50_000, needFor };
  const reserve = () => cap.reserve([needFor(9_000)], attempt, new AbortController().signal);
  for (const usage of [NO_USAGE, { ...NO_USAGE, estimated: true as const }]) {
    const call = await reserve();
    expect([call.covers!(9_000), call.covers!(30_000)]).toEqual([true, false]);
    await call.settle(needFor(1_000), usage);
  }
  await expect(reserve()).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
});
