import { join } from "node:path";
import { pathToFileURL } from "node:url";
import * as today from "@plexus/core";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sized } from "../support/size.ts";
import { SEVENTH_RELEASE, hasRelease, releasedBuild } from "./released-build.ts";

type Core = typeof today;
type Step = { error: keyof typeof ERRORS; tool: number | undefined; sent: boolean; gapMs: number };
type Decide = (failed: object, environment: object) => today.NextAttempt | undefined;

const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];
const plain = (make: () => unknown) => (core: Core) => core.toMeshError(make());
const http = (status: number, headers = {}) =>
  plain(() => new Error("no", { cause: new Response(null, { status, headers }) }));
const coded =
  (code: today.ErrorCode, options?: today.MeshErrorOptions) =>
  ({ MeshError }: Core) =>
    new MeshError(code, "no", options);
const guarded = (kind: "down" | "trial" | "lone-failure") => (core: Core) => {
  const error = new TypeError("no");
  core.declareOutage(error, { text: "pay is failing", kind });
  return core.toMeshError(error);
};

/**
 * Each build recognizes only the errors of its own class, so each makes them itself. None is a 500
 * or a timeout, whose verdict within an outage is corrected.
 */
const ERRORS = {
  bug: plain(() => new TypeError("no")),
  notFound: http(404),
  down: http(503),
  limited: http(429, { "retry-after": "600" }),
  refused: plain(() => Object.assign(new Error("no"), { code: "ECONNREFUSED" })),
  guarded: guarded("down"),
  trial: guarded("trial"),
  lone: guarded("lone-failure"),
  invalid: coded("INVALID_INPUT"),
  conflict: coded("CONFLICT"),
  callTimeout: coded("TIMEOUT"),
  open: coded("BREAKER_OPEN", { details: { retryAfterMs: 10_000 } }),
  wrapped: (core: Core) =>
    core.toMeshError(new Error("no", { cause: coded("RATE_LIMITED")(core) })),
  busy: coded("OVERLOADED", { details: { retryAfterMs: 0 } }),
  absent: coded("NO_AGENT"),
  lost: coded("TIMEOUT", { details: { hostLost: true } }),
  full: coded("LIMIT_EXCEEDED", { details: 10_077 }),
  offline: coded("NOT_CONNECTED"),
  election: coded("TIMEOUT", { details: { broker: true } }),
  halted: coded("HALTED", { details: { retryAfterMs: MINUTE } }),
  spent: coded("BUDGET_EXCEEDED", { details: { budget: "mesh" } }),
  daily: coded("BUDGET_EXCEEDED", { details: { budget: "mesh", renewsAt: DAY } }),
  asks: coded("INPUT_REQUIRED"),
};

/** The flags with which 0.7.0 described each caller. */
const FLAGS: Partial<Record<today.Caller, object>> = {
  nobody: {},
  "patient-work": { awaited: true, hasPatientCaller: true },
  submitter: { awaited: true },
  request: { awaited: true, urgent: true },
  fallback: { urgent: true },
};

const maybe = <T>(...values: T[]) => fc.constantFrom<T | undefined>(undefined, ...values);
const works = fc.record({
  caller: fc.constantFrom(...(Object.keys(FLAGS) as today.Caller[])),
  policy: fc.record(
    {
      attempts: fc.constantFrom(1, 3),
      wait: fc.constantFrom(0, MINUTE, 3 * DAY),
      first: fc.constantFrom(0, MINUTE),
    },
    { requiredKeys: [] },
  ),
  deadline: fc.constantFrom(Infinity, 500, HOUR, 5 * DAY),
  answerable: fc.boolean(),
  chance: fc.double({ min: 0, max: 0.99, noNaN: true }),
});
const steps = fc.record<Step>({
  error: fc.constantFrom(...(Object.keys(ERRORS) as Step["error"][])),
  tool: fc.oneof(maybe<number>(), maybe(0, HOUR, 2 * DAY)),
  sent: fc.boolean(),
  gapMs: fc.constantFrom(0, 1, MINUTE, 9 * HOUR),
});
/** Failures come in runs, as they do in an outage. */
const histories = fc
  .array(fc.tuple(steps, fc.integer({ min: 1, max: 12 })), { minLength: 1, maxLength: 6 })
  .map((runs) => runs.flatMap(([step, times]) => Array.from({ length: times }, () => step)));

type Work = typeof works extends fc.Arbitrary<infer One> ? One : never;

/** Fails a piece of work with each step's error, and returns what has followed each. */
function follow(core: Core, work: Work, history: Step[], decide: Decide) {
  const followed: (object | undefined)[] = [];
  let [now, attempt, last, retries] = [0, 1, {}, 0];
  const pace = { add: () => 70 * (retries++) ** 2 };
  for (const { error: name, tool, sent, gapMs } of history) {
    let error = ERRORS[name](core);
    if (tool !== undefined) error = core.postponement(error, tool, "pay") ?? error;
    if (sent) error = core.fromWireError(error.toJSON());
    const accident = error.code === "AGENT_FAILED" && !sent;
    const { answerable, deadline, chance } = work;
    const failed = { error, accident, attempt, history: [last], answerable };
    const next = decide({ ...failed, leftMs: deadline - now }, { now, pace, random: () => chance });
    if (next === undefined) return [...followed, undefined];
    const { delayMs, refusals, waitsFor } = next;
    followed.push({ delayMs, attempt: next.attempt, refusals, waitsFor });
    [now, attempt, last] = [
      now + delayMs + gapMs,
      next.attempt,
      { code: error.code, ...today.keptOf(next) },
    ];
  }
  return followed;
}

test.skipIf(!hasRelease)("the table gives 0.7.0's verdicts, pauses and stored fields", async () => {
  const entry = join(releasedBuild(SEVENTH_RELEASE), "packages/core/dist/index.js");
  const released = (await import(pathToFileURL(entry).href)) as Core;
  const earlier = released.nextAttempt as (...given: unknown[]) => today.NextAttempt | undefined;
  const isSame = (work: Work, history: Step[]) => {
    const policy = today.resolveRetry(work.policy);
    const patience = today.patienceOf(work.caller, policy);
    const before = follow(released, work, history, (failed, environment) => {
      const { leftMs } = failed as { leftMs: number };
      return earlier({ ...failed, ...FLAGS[work.caller] }, leftMs, policy, environment);
    });
    const now = follow(today, work, history, (failed, environment) =>
      today.nextAttempt({ ...failed, patience } as never, environment),
    );
    expect(now).toEqual(before);
  };
  fc.assert(fc.property(works, histories, isSame), { numRuns: sized(2_000, 100_000) });
});
