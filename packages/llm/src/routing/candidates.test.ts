import { currentWork } from "@plexus/core";
import { expect, onTestFinished, test } from "vitest";
import { CallTime } from "../base/call-time.ts";
import { Failure } from "../base/failure.ts";
import { Candidates } from "./candidates.ts";
import { Deployment } from "./deployment.ts";
import type { Group } from "./group.ts";

const TIMEOUT_MS = 60_000;

function begin() {
  const deployment = new Deployment({ model: "small", baseUrl: "http://127.0.0.1:1" });
  const group: Group = {
    name: "desk",
    deployments: [deployment],
    strategy: "weighted",
    attempts: 1,
    fallback: [],
    hedgeMs: undefined,
    timeoutMs: undefined,
  };
  const limits = { timeoutMs: TIMEOUT_MS, byDefault: false, wait: undefined };
  const time = new CallTime(currentWork(), { ...limits, handlerMs: Infinity });
  onTestFinished(() => time.end());
  onTestFinished(() => deployment.dispose());
  const candidates = new Candidates([group], Math.random, time, { messages: [] });
  return { deployment, time, candidates };
}

// No timer runs between two tries of a call that is turned away at once, so the call's deadline could not end them.
test.each([
  { spentMs: 0, again: true },
  { spentMs: TIMEOUT_MS, again: false },
])(
  "a call that has spent $spentMs ms returns to a deployment whose pause is over: $again",
  ({ spentMs, again }) => {
    const { deployment, time, candidates } = begin();
    candidates.pass(deployment, "cooling");
    time.spend(spentMs);
    expect(candidates.next()?.deployment).toBe(again ? deployment : undefined);
  },
);

test.each([
  { waitedMs: TIMEOUT_MS - 5, code: "RATE_LIMITED" },
  { waitedMs: 5, code: "TIMEOUT" },
])(
  "a call that has waited $waitedMs ms for a busy provider, and whose deadline ends its next attempt, fails with $code",
  ({ waitedMs, code }) => {
    const { deployment, time, candidates } = begin();
    candidates.next();
    candidates.count();
    candidates.failed(deployment, new Failure("rateLimit", "slow down."));
    time.spend(waitedMs);
    candidates.count();
    candidates.failed(deployment, new Failure("deadline", "no answer."));
    expect(candidates.next()).toBeUndefined();
    expect(candidates.error("desk").code).toBe(code);
  },
);
