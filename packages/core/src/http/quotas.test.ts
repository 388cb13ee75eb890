import { expect, test } from "vitest";
import { Quotas } from "./quotas.ts";

test("a caller that keeps sending stays limited while 100,000 other callers arrive", () => {
  const quotas = new Quotas(1);
  const rate = { requests: 1, per: 3_600_000 };
  quotas.take("busy", rate);
  for (const from of [0, 50_000]) {
    for (let n = from; n < from + 50_000; n++) quotas.take(String(n), rate);
    expect(() => quotas.take("busy", rate)).toThrow("You may send 1");
  }
});
