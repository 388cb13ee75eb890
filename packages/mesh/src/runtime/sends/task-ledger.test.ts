import { expect, test } from "vitest";
import { TaskLedger } from "./task-ledger.ts";

test("retries of a dead letter with old sums lose neither an effect's cost nor their count", () => {
  const letter = new TaskLedger();
  letter.retried("TIMEOUT");
  const effect = new TaskLedger(letter.format(Infinity));
  effect.charge(7, false);
  letter.retried("TIMEOUT");
  letter.retried("AGENT_FAILED");
  letter.merge(effect.format(Infinity));
  expect(letter.state).toMatchObject({ nanoUsd: 7, deadLetters: [3, "AGENT_FAILED"] });
});
