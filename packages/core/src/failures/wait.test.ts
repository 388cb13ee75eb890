import { expect, test } from "vitest";
import { waitAfter } from "./wait.ts";

test("a stored reason counts, and only a failure of 0.10.0 is read by its code", () => {
  const stored = [
    { code: "HALTED", postponed: 1, reason: "loop" as const },
    { code: "HALTED", postponed: 1 },
    { code: "AGENT_FAILED", outage: true },
    { code: "AGENT_FAILED" },
  ];
  expect(stored.map((one) => waitAfter(one).reason)).toEqual(["loop", "halt", "provider", "retry"]);
});
