import { expect, test } from "vitest";
import { sized } from "../support/size.ts";
import { FAULTS, isGood, runFailing } from "./failing.ts";

test.each(FAULTS)(
  "one of three replicas %s: next to no call and no task fails, and it is back in use soon",
  async (fault) => {
    // A slow replica shows in the calls that pile up at it, so there the callers never rest.
    const load = { restMs: fault === "slow" ? 0 : sized(25, 0), leastCalls: 1_000 };
    const report = await runFailing({ seed: 1, fault, faultyMs: 3_000, ...load });
    expect(report).toSatisfy(isGood);
    expect(report.calls).toBeGreaterThan(100);
    expect(report.drawnShare).toBeLessThan(0.15); // most of it before it is noticed
  },
);
