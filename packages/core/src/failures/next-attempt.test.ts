import { expect, test } from "vitest";
import { MeshError, overloaded, toMeshError } from "../base/errors.ts";
import { nextAttempt, type FailedExecution } from "./next-attempt.ts";
import type { Refusals } from "./history.ts";
import { patienceOf, type Caller } from "./patience.ts";
import { RetryPace } from "./retry-pace.ts";
import { STREAM_FULL, asResultOf } from "./shortage.ts";

const DAY = 86_400_000;
const policy = { attempts: 3, backoff: { firstMs: 200, maxMs: 30_000, factor: 2 } };
const open = new MeshError("BREAKER_OPEN", "no", { details: { retryAfterMs: 10_000 } });
const absent = new MeshError("NO_AGENT", "no");
const limit = (details?: unknown) => new MeshError("LIMIT_EXCEEDED", "no", { details });
const spent = (more = {}) =>
  new MeshError("BUDGET_EXCEEDED", "no", { details: { budget: "mesh", ...more } });

type Given = Partial<FailedExecution> & { caller?: Caller; now?: number; pace?: RetryPace };
function decide(error: MeshError, given: Given = {}) {
  const { caller = "nobody", now = 0, pace = new RetryPace() } = given;
  const failed = { error, patience: patienceOf(caller, policy), attempt: 1, history: [], ...given };
  return nextAttempt(failed, { now, pace, random: () => 0.5 });
}

test("a retryable error is tried again until the attempts are used up or the deadline is too near", () => {
  const error = new MeshError("MODEL_FAILED", "no");
  expect(decide(error)).toEqual({ attempt: 2, delayMs: 100, reason: "retry" });
  expect(decide(error, { attempt: 3 })).toBeUndefined();
  expect(decide(error, { leftMs: 100 })).toBeUndefined();
});

test("a plain error is tried again, a MeshError that is not retryable is not", () => {
  const plain = toMeshError(new Error("no"));
  expect(decide(plain, { accident: true })).toMatchObject({ attempt: 2 });
  expect(decide(plain, { accident: true, attempt: 3 })).toBeUndefined();
  expect(decide(new MeshError("INVALID_INPUT", "no"))).toBeUndefined();
  expect(decide(new MeshError("TIMEOUT", "no"))).toBeUndefined();
});

test.each([
  ["provider", open],
  ["provider", new MeshError("MODEL_FAILED", "no", { details: { retryAfterMs: 5 } })],
  ["rate-limit", new MeshError("RATE_LIMITED", "no")],
  ["broker", new MeshError("NOT_CONNECTED", "no")],
  ["broker", new MeshError("TIMEOUT", "no", { details: { broker: true } })],
  ["host", absent],
  ["host", limit({ instance: "i", stops: "record" })],
  ["store", limit(STREAM_FULL)],
  ["store", limit(10_023)],
  ["capacity", overloaded("no")],
  ["budget", spent({ renewsAt: DAY })],
])("a wait for the %s uses up no attempt, also if the handler wraps the error", (reason, cause) => {
  for (const error of [cause, toMeshError(new Error("wrapped", { cause }))]) {
    const waits = { attempt: 3, waitsFor: reason, refusals: { postponed: 1, since: 7 } };
    expect(decide(error, { attempt: 3, now: 7 })).toMatchObject(waits);
  }
});

test.each([
  ["a handler's own limit", limit()],
  ["a batch with too many messages", limit(10_199)],
  ["a message that is too large", new MeshError("MESSAGE_TOO_LARGE", "no", { details: 10_054 })],
  ["an instance that has left", new MeshError("NO_AGENT", "no", { details: { instance: "i" } })],
  ["a run that has failed", new MeshError("NO_AGENT", "no", { details: { run: "r" } })],
  [
    "a task that the brokers have failed",
    asResultOf("t", new MeshError("TIMEOUT", "no", { details: { broker: true } })),
  ],
  ["a task that has failed", asResultOf("t", toMeshError(new Error("no", { cause: absent })))],
])("work does not wait for %s", (_, error) => {
  expect(decide(error, { attempt: 3 })).toBeUndefined();
});

test("an absent agent and a full store are ordinary failures for a caller who needs a quick error", () => {
  expect(decide(absent, { caller: "request" })).toEqual({
    attempt: 2,
    delayMs: 100,
    reason: "host",
  });
  expect(decide(limit(STREAM_FULL), { caller: "request" })).toBeUndefined();
});

test("an agent that never comes costs a few hundred executions, and is given up after a day", () => {
  let [now, executions] = [0, 0];
  for (let next = decide(absent); next; executions++) {
    now += next.delayMs;
    next = decide(absent, { now, history: [next.refusals!] });
  }
  expect(now / DAY).toBeCloseTo(1);
  expect(executions).toBeLessThan(400);
});

test("only work that an answer can reach waits for one", () => {
  const asks = new MeshError("INPUT_REQUIRED", "Which shelf?");
  expect(decide(asks, { attempt: 3, answerable: true })?.waitsFor).toBe("answer");
  expect(decide(asks, { attempt: 3 })).toBeUndefined();
});

test("a spent budget is final unless it renews in time", () => {
  const daily = spent({ renewsAt: DAY });
  expect(decide(spent(), { accident: true })).toBeUndefined();
  expect(decide(spent({ renewsAt: DAY, neverFits: true }))).toBeUndefined();
  expect(decide(daily, { leftMs: DAY / 2 })).toBeUndefined();
  expect(decide(daily, { caller: "submitter" })).toBeUndefined();
  expect(decide(daily, { caller: "submitter", leftMs: 2 * DAY })?.waitsFor).toBe("budget");
});

test("an outage is given up after a day, and a wait for a budget is no part of that day", () => {
  const monthly = spent({ renewsAt: 30 * DAY });
  const after = (error: MeshError) => ({ history: [decide(error)!.refusals!], now: 9 * DAY });
  expect(decide(open, after(open))).toBeUndefined();
  expect(decide(monthly, after(monthly))?.refusals).toMatchObject({ postponed: 2, since: 0 });
  expect(decide(open, after(monthly))?.refusals).toEqual({ postponed: 1, since: 9 * DAY });
});

/** Simulates an outage of ten minutes. Returns the retries a second after its first minute, and when the last piece runs after it. */
function outage(pieces: number) {
  const pace = new RetryPace();
  const due: Refusals[][][] = [Array.from({ length: pieces }, () => [])];
  for (let second = 0; second < 600; second++) {
    for (const history of due[second] ?? []) {
      const next = decide(open, { history, now: second * 1_000, pace })!;
      (due[second + Math.ceil(next.delayMs / 1_000)] ??= []).push([next.refusals!]);
    }
  }
  return { rate: due.slice(60, 600).flat().length / 540, lateS: due.length - 600 };
}

test("thousands of pieces of work are retried rarely in an outage, and a few promptly", () => {
  const many = outage(10_000);
  expect(many.rate).toBeLessThan(50);
  expect(many.lateS).toBeLessThan(300);
  expect(outage(20).lateS).toBeLessThan(30);
});

test("the retries of a backlog come in batches", () => {
  const given = { history: [{ postponed: 1, since: 0 }], pace: new RetryPace() };
  const times = Array.from({ length: 2_000 }, (_, index) => 60_000 + index);
  const due = times.map((now) => now + decide(open, { ...given, now })!.delayMs);
  expect(new Set(due.slice(1_000)).size).toBeLessThan(50);
});
