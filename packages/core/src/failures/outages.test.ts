import { expect, test, vi } from "vitest";
import { MeshError, toMeshError } from "../base/errors.ts";
import { resolveRetry, type RetryPolicy } from "../contracts/task.ts";
import { countPause } from "./attempt-outcome.ts";
import { keptOf, nextAttempt, type FailedExecution, type NextAttempt } from "./next-attempt.ts";
import { patienceOf, type Caller } from "./patience.ts";
import { postponement } from "./postponement.ts";
import { RetryPace } from "./retry-pace.ts";
import { withFacts } from "../outages/failure-facts.ts";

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
    const last = steps.at(-1) ?? {};
    const { attempt = 1 }: Partial<NextAttempt> = last;
    const failed = {
      error: errorAt(now),
      accident: true,
      attempt,
      history: [keptOf(last)],
      ...facts,
    };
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
  withFacts(error.cause, { outage: { text: "pay is failing", kind: "lone-failure" } });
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
  for (const error of [refusal(500), refusal(429, { "retry-after": "3600" })])
    countPause(observer, facts, error, nextAttempt({ ...facts, error, accident: true })!);
  expect(waiting.mock.calls).toMatchObject([
    ["task", "depot", { attempt: 2, reason: "rate-limit" }],
  ]);
});

/** Answers with these statuses in turn, and with the last one from then on. */
function inTurn(...statuses: number[]) {
  return () => refusal(statuses.length > 1 ? statuses.shift()! : statuses[0]!);
}
const times = (count: number, status: number) => Array.from({ length: count }, () => status);

test.each<[string, number[], RetryPolicy, number]>([
  ["without a stated outage, a 500 uses attempts", [500], {}, 5],
  ["ten 500s in a row end a wait", [...times(8, 503), 500], {}, 18],
  ["a 503 in the first attempt covers the last", [503, 504], {}, 11],
  ["a 503 starts the count again", [503, ...times(9, 500), 503, 500], {}, 21],
  ["a failure of the request ends the outage", [503, 404, 500], {}, 5],
  ["a failure of the request ends the wait", [...times(8, 503), 500, 404], {}, 10],
  ["work that states its attempts gets no more", [503, 500], { attempts: 3 }, 3],
  ["the tenth 500 leaves the remaining attempts", [503, 500], { attempts: 15, wait: "1d" }, 15],
])("%s", (_, statuses, policy, executions) => {
  expect(untilGivenUp(inTurn(...statuses), policy).steps).toHaveLength(executions - 1);
});

test("a handler's own final error is final, even if a timeout has caused it during an outage", () => {
  const cause = new DOMException("late", "TimeoutError");
  const error = new MeshError("AGENT_FAILED", "It may have charged.", { cause });
  const failed = { error, attempt: 5, history: [{ strays: 0 }], patience: PATIENT };
  expect(nextAttempt(failed)).toBeUndefined();
});

test("behind a breaker, a lone 500 belongs to a stated outage", () => {
  const next = inTurn(...times(6, 503), 500);
  const errorAt = () => {
    const error = next();
    withFacts(error.cause, { outage: { text: "pay is failing", kind: "lone-failure" } });
    return error;
  };
  expect(untilGivenUp(errorAt).steps).toHaveLength(15);
});

test("a tool that is waiting takes nine strays, and is given up at the tenth", () => {
  const next = inTurn(503, 504);
  const errorAt = () => postponement(next(), HOUR, "pay", true)!;
  expect(untilGivenUp(errorAt).steps).toHaveLength(10);
  expect(postponement(refusal(404), HOUR, "pay", true)).toBeUndefined();
});

test("progress since a wait began gives the next wait its whole time", () => {
  const history = [{ postponed: 300, since: 1, strays: 9 }];
  const after = (status: number, progressedAt?: number) =>
    nextAttempt(
      {
        error: refusal(status),
        accident: true,
        attempt: 5,
        history,
        patience: PATIENT,
        progressedAt,
      },
      { now: 48 * HOUR },
    );
  expect(after(503)).toBeUndefined();
  expect(after(503, 0)).toBeUndefined(); // an answer from before the wait is only read again
  expect(after(503, 47 * HOUR)?.refusals).toEqual({ postponed: 1, since: 48 * HOUR });
  expect(after(500, 47 * HOUR)?.strays).toBe(1);
});

test.each([
  ["an open breaker", { unavailable: true }, 10],
  ["a limit", {}, 1],
])("after work has waited behind %s, its last attempt meets 500s", (_, details, waitCount) => {
  const waits = new MeshError("RATE_LIMITED", "no", { details: { retryAfterMs: 1, ...details } });
  const { steps } = untilGivenUp((now) => (now === 0 ? waits : refusal(500)), {}, { attempt: 5 });
  expect(steps).toHaveLength(waitCount);
});

const ofAdapter = (cause: object) => ({
  code: "P2010",
  meta: { driverAdapterError: { name: "DriverAdapterError", cause } },
});
const unresolved = new TypeError("fetch failed", { cause: { code: "ENOTFOUND" } });

test.each<[object, boolean]>([
  [{ name: "MongoBulkWriteError", errorResponse: { name: "MongoServerSelectionError" } }, true],
  [{ name: "MongoBulkWriteError", errorResponse: { code: 121 } }, false],
  [{ code: 91, codeName: "ShutdownInProgress" }, true],
  [ofAdapter({ kind: "TooManyConnections" }), true],
  [ofAdapter({ kind: "postgres", code: "57P03", severity: "FATAL" }), true],
  [ofAdapter({ kind: "postgres", code: "22012", severity: "ERROR" }), false],
  [ofAdapter({ kind: "ConnectionClosed" }), false],
  [{ code: "", details: "TypeError: fetch failed\n\nCaused by: Error:  (EAI_AGAIN)" }, true],
  [{ cause: { status: 0, cause: { code: "", details: "Caused by: (ECONNRESET)" } } }, false],
  [{ code: "23505", details: "Key (name)=(ECONNREFUSED) already exists." }, false],
  [{ name: "StorageUnknownError", originalError: unresolved }, true],
  [{ name: "AuthRetryableFetchError", status: 0 }, true],
  [{ name: "FunctionsFetchError", context: unresolved }, true],
  [{ name: "FunctionsHttpError", context: new Response(null, { status: 429 }) }, true],
  [{ name: "FunctionsHttpError", context: new Response(null, { status: 404 }) }, false],
  [{ code: "ETIMEDOUT", timeoutType: "CONNECT_TIMEOUT", command: "CONN" }, true],
  [{ code: "ETIMEDOUT", timeoutType: "SOCKET_TIMEOUT", command: "CONN" }, false],
  [{ code: "EMESSAGE", responseCode: 454, command: "DATA" }, true],
  [{ code: "EENVELOPE", responseCode: 454, command: "RCPT TO" }, true],
  [{ code: "EENVELOPE", responseCode: 450, command: "RCPT TO" }, true],
  [{ code: "EMESSAGE", responseCode: 451, command: "DATA" }, true],
  [{ code: "EAUTH", responseCode: 432, command: "AUTH PLAIN" }, true],
  [{ code: "EAUTH", responseCode: 535, command: "AUTH PLAIN" }, false],
  [{ errors: [{ name: "SMTPDataError", code: "SMTP 452" }] }, true],
  [{ errors: [{ name: "SMTPDataError", code: "SMTP 554" }] }, false],
  [{ code: 503, response: { headers: {} } }, true],
  [{ code: 400, response: { headers: {} } }, false],
  [{ code: "ESOCKET", syscall: "connect", command: "CONN" }, true],
  [{ code: "ESOCKET", syscall: "read", command: "CONN" }, false],
  [{ code: "EENVELOPE", responseCode: 550, command: "RCPT TO" }, false],
  [{ name: "NoLivingConnectionsError", meta: { statusCode: 0 } }, true],
  [{ name: "ResponseError", statusCode: 400, meta: { statusCode: 400 } }, false],
  [{ name: "MaxRetriesPerRequestError" }, true],
  [{ name: "ReplyError" }, false],
  [{ errorCode: "P1001", clientVersion: "6.0.0" }, true],
  [{ code: "P2002", clientVersion: "7.0.0" }, false],
  [{ code: 11_000, codeName: "DuplicateKey" }, false],
  [{ code: "ER_DUP_ENTRY" }, false],
  [{ code: "PGRST001" }, true],
  [{ code: "PGRST003" }, false],
  [{ code: "PGRST116" }, false],
  [{ code: "EENVELOPE", responseCode: 421, command: "MAIL FROM" }, true],
  [{ code: 10_107, codeName: "NotWritablePrimary" }, true],
  [{ code: "ER_SERVER_SHUTDOWN" }, true],
  [{ cause: { status: 503 } }, true],
])("an event whose client throws %o waits: %s", (fields, waits) => {
  const error = toMeshError(Object.assign(new Error("no"), fields));
  expect(untilGivenUp(() => error).hours).toBe(waits ? 24 : 0);
});
