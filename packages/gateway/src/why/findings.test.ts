import { expect, test } from "vitest";
import { Findings } from "./findings.ts";

const HASH = "@2r1Zu_8mO2B0x_XU";

test.for([
  ["why", "reasons"],
  [`why${HASH}`, "reasons"],
  [`order${HASH}/why`, "reasons"],
  [`desk.1.tool.0.approval${HASH}`, "approvals"],
  [`anywhy${HASH}`, "steps"],
] as const)("the effect %s is listed under %s", ([id, part]) => {
  const findings = new Findings();
  findings.effect(id, "yes", 0);
  expect(findings.has(part)).toBe(true);
});
