import { expect, test } from "vitest";
import { Quotas } from "./quotas.ts";

test("a caller that keeps sending stays limited while 100,000 other callers arrive", () => {
  const quotas = new Quotas(1);
  const rate = { requests: 1, per: 3_600_000 };
  quotas.take("busy", rate);
  for (let n = 1; n <= 100_000; n++) {
    quotas.take(String(n), rate);
    if (n % 50_000 === 0) expect(() => quotas.take("busy", rate)).toThrow("You may send 1");
  }
});
