import { expect, test, vi } from "vitest";
import { MeshError, toMeshError } from "../base/errors.ts";
import { resolveRetry, type RetryPolicy } from "../contracts/task.ts";
import { declareOutage } from "../outages/outage.ts";
import { countPause } from "./attempt-outcome.ts";
import { nextAttempt, type FailedExecution, type NextAttempt } from "./next-attempt.ts";
import { patienceOf, type Caller } from "./patience.ts";
import { postponement } from "./postponement.ts";
import { RetryPace } from "./retry-pace.ts";

const HOUR = 3_600_000;
const PATIENT = patienceOf("nobody", resolveRetry());
const refusal = (status: number, headers = {}) =>
  toMeshError(new Error("no", { cause: new Response(null, { status, headers }) }));

type Facts = Partial<FailedExecution> & { caller?: Caller };

/** Fails one piece of work until it is given up, on a manual clock. */
function untilGivenUp(
  errorAt: (now: number) => MeshError,
  policy: RetryPolicy = {},
  facts: Facts = {},
) {
  const [steps, pace] = [[] as NextAttempt[], new RetryPace()];
  const patience = patienceOf(facts.caller ?? "nobody", resolveRetry(policy));
  for (let now = 0; ;) {
    const { attempt = 1, refusals = {} } = steps.at(-1) ?? {};
    const failed = { error: errorAt(now), accident: true, attempt, history: [refusals], ...facts };
    const next = nextAttempt(
      { ...failed, patience },
      {
        now,
        pace,
        random: () => 0.5,
      },
    );
    if (next === undefined) return { steps, hours: Math.round(now / HOUR) };
    steps.push(next);
    now += next.delayMs;
  }
}

test.each<[RetryPolicy, Facts, number]>([
  [{}, {}, 24],
  [{ wait: "3d" }, {}, 72],
  [{ wait: 0 }, {}, 0],
  [{ attempts: 5 }, {}, 0],
  [{ attempts: 1, wait: "2h" }, {}, 2],
  [{}, { caller: "submitter" }, 0],
  [{}, { caller: "patient-work" }, 24],
  [{ wait: "1h" }, { caller: "submitter" }, 1],
  [{}, { accident: false }, 0],
])("with %o and %o, work outlasts %i hours of an outage", (policy, facts, hours) => {
  const error = refusal(503);
  expect(untilGivenUp(() => error, policy, facts).hours).toBe(hours);
});

test("a day's outage costs the service a few hundred requests", () => {
  expect(untilGivenUp(() => refusal(503)).steps.length).toBeLessThan(400);
});

test("no attempt comes before Retry-After", () => {
  const { steps } = untilGivenUp(() => refusal(429, { "retry-after": "600" }));
  expect(Math.min(...steps.map(({ delayMs }) => delayMs))).toBeGreaterThanOrEqual(600_000);
  expect(steps.at(-1)).toMatchObject({ attempt: 5, waitsFor: "rate-limit" });
});

test("a status in a message is no outage", () => {
  expect(untilGivenUp(() => toMeshError(new Error("503 ECONNREFUSED"))).steps).toHaveLength(4);
});

test("with wait: 0, a rate limit uses attempts, and a halt does not", () => {
  expect(untilGivenUp(() => new MeshError("RATE_LIMITED", "no"), { wait: 0 }).steps).toHaveLength(
    4,
  );
  const halted = new MeshError("HALTED", "no", { details: { retryAfterMs: 60_000 } });
  expect(untilGivenUp(() => halted, { wait: 0 }).hours).toBe(24);
});

test("each step has its own wait, whatever the policy says", () => {
  const errorAt = (now: number) =>
    postponement(refusal(503), 2 * HOUR, now < HOUR ? "look" : "pay")!;
  expect(untilGivenUp(errorAt, { attempts: 1 }).hours).toBe(3);
  expect(postponement(refusal(500), HOUR, "pay")).toBeUndefined();
});

test("a breaker's lone failure gets one wait, or the whole wait of its step", () => {
  const error = refusal(500);
  declareOutage(error.cause, { text: "pay is failing", kind: "lone-failure" });
  expect(untilGivenUp(() => error).steps).toHaveLength(5);
  expect(untilGivenUp(() => postponement(error, 2 * HOUR, "pay")!).hours).toBe(2);
  // A node counts its earlier attempts in `postponed`.
  const node = { error, accident: true, attempt: 5, history: [{ postponed: 4, since: 0 }] };
  expect(nextAttempt({ ...node, patience: PATIENT }, { now: 0 })?.waitsFor).toBe("provider");
});

test("a task's pause for Retry-After is measured as a wait, although it uses an attempt", () => {
  const waiting = vi.fn<() => () => void>(() => () => undefined);
  const observer = { log: { warn: () => undefined }, metrics: { work: { waiting } } };
  const task = { kind: "task", owner: "depot", title: "", fields: {}, isQueued: true };
  const facts = { ...task, attempt: 1, history: [], patience: PATIENT };
  const next = { delayMs: HOUR, attempt: 2 };
  countPause(observer, facts, refusal(500), next);
  countPause(observer, facts, refusal(429, { "retry-after": "3600" }), next);
  expect(waiting.mock.calls).toEqual([["task", "depot", { ...next, waitsFor: "rate-limit" }]]);
});
