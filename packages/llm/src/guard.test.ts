import { nextAttempt, patienceOf, resolveRetry, type MeshError } from "@plexus/core";
import { outageOf } from "@plexus/core";
import { expect, test } from "vitest";
import { localFleet } from "./base/local-fleet.ts";
import { breaker, type GuardOptions } from "./guard.ts";

/** A bank that works or not, behind a breaker. */
function bank(options: GuardOptions<[amount: number]> = {}) {
  const state = { open: true, asked: 0 };
  const pay = breaker(
    (amount: number) => {
      state.asked++;
      if (amount < 0) throw new RangeError("less than nothing");
      if (!state.open) throw new Error("closed");
      return `paid ${amount}`;
    },
    { name: "the bank", reset: 50, ...options },
  );
  return { state, pay };
}

test("a function is called through its breaker as without it", async () => {
  const { pay } = bank();
  expect(await pay(5)).toBe("paid 5");
  await expect(pay(-1)).rejects.toThrow(RangeError);
});

test("minimumCalls: 3 opens at the third failed call; then it is not called until a trial succeeds", async () => {
  const { state, pay } = bank({ minimumCalls: 3 });
  state.open = false;
  for (const expected of ["closed", "closed", "open"]) {
    // One after the other: each counts.
    await expect(pay(1)).rejects.toThrow("closed");
    expect(pay.state).toBe(expected);
  }
  await expect(pay(1)).rejects.toMatchObject({
    code: "BREAKER_OPEN",
    retryable: true,
    message: expect.stringContaining("the bank is not called") as string,
    details: { retryAfterMs: expect.any(Number) as number },
  });
  expect(state.asked).toBe(3);
  state.open = true;
  await expect.poll(() => pay.state).toBe("half-open");
  expect(await pay(2)).toBe("paid 2");
  expect(pay.state).toBe("closed");
});

test("what isFailure does not take for one does not open it, and is told as it is", async () => {
  const { pay } = bank({ minimumCalls: 1, isFailure: (_error, amount) => amount >= 0 });
  await expect(pay(-1)).rejects.toThrow(RangeError);
  expect(pay.state).toBe("closed");
});

test.each([{ minimumCalls: 0 }, { errorPercent: 100 }, { errorPercent: -1 }, { window: 5 }])(
  "options that mean nothing are refused: %o",
  (options) => {
    expect(() => bank(options)).toThrow(
      expect.objectContaining({ code: "INVALID_CONTRACT" }) as Error,
    );
  },
);

test("a misspelled option is refused, with the one that was meant", () => {
  const options = { name: "the bank", minimumCall: 3 };
  expect(() => breaker(async () => 1, options)).toThrow(
    "breaker() has no option minimumCall. Did you mean minimumCalls?",
  );
});

const hang = () => new Promise((_, reject) => setTimeout(reject, 600, new Error("late")));

test("calls that each outlast the window open it", async () => {
  using pay = breaker(hang, { minimumCalls: 2, window: 500 });
  await pay().catch(pay).catch(String);
  expect(pay.state).toBe("open");
});

/** A shop that answers with the status that it is given, behind a breaker. */
function shop(options: GuardOptions<[status: number]> = {}) {
  const order = breaker(
    (status: number) => {
      throw new Error("refused", { cause: new Response(null, { status }) });
    },
    { minimumCalls: 2, ...options },
  );
  return { order, errorOf: (status: number) => order(status).catch((error: unknown) => error) };
}

test.each([400, 413, 422])("a %i is no outage, and does not open the breaker", async (status) => {
  const { order, errorOf } = shop();
  for (let i = 0; i < 5; i++) {
    const error = await errorOf(status);
    expect(error).toMatchObject({ message: "refused" });
    expect(outageOf(error)).toBeUndefined();
  }
  expect(order.state).toBe("closed");
});

test.each([
  [404, {}],
  [422, { isFailure: () => true }],
])("a %i counts with the options %o", async (status, options) => {
  const { order, errorOf } = shop(options);
  await errorOf(status);
  expect(outageOf(await errorOf(status))).toMatchObject({ kind: "down" });
  expect(order.state).toBe("open");
});

test("a trial that the service refuses as a bad request shows that the service is back", async () => {
  const { order, errorOf } = shop({ reset: 20 });
  await errorOf(503);
  await errorOf(503);
  await expect.poll(() => order.state).toBe("half-open");
  await errorOf(422);
  expect(order.state).toBe("closed");
});

test.each([
  [{ fleet: localFleet(), name: "" }, "needs the name by which all processes know the service"],
  [{ fleet: null }, "fleet must be a mesh"],
  [{ limit: 5 }, 'it must look like { requests: 5, per: "1s" }'],
  [{ limit: { requests: 5 } }, "it must look like"],
  [{ limit: { requests: 5, per: "1s", burst: 2 } }, "it must look like"],
  [{ limit: { requests: 0.5, per: "1s" } }, "limit.requests is 0.5"],
  [{ limit: { requests: 5, per: 0 } }, "limit.per is 0"],
])("a fleet or a limit that cannot work is refused: %#", (options, text) => {
  expect(() => bank(options as GuardOptions<[number]>)).toThrow(text);
});

test("a limit without a fleet holds for its function", async () => {
  const { state, pay } = bank({ limit: { requests: 1, per: "1m" } });
  using _ = pay;
  await pay(1);
  await expect(pay(1)).rejects.toMatchObject({ code: "RATE_LIMITED", retryable: true });
  expect(state.asked).toBe(1);
});

test("work that a limit postpones returns at its turn, however often it has waited", async () => {
  const { pay } = bank({ limit: { requests: 1, per: "1m" } });
  using _ = pay;
  await pay(1);
  const error = (await pay(1).catch((thrown: unknown) => thrown)) as MeshError;
  const history = [{ postponed: 20, since: Date.now() }];
  const patience = patienceOf("nobody", resolveRetry({}));
  const { retryAfterMs } = error.details as { retryAfterMs: number };
  const next = nextAttempt({ error, patience, attempt: 1, history });
  expect(next).toMatchObject({ attempt: 1, delayMs: retryAfterMs, waitsFor: "rate-limit" });
});

test("a trial that hangs gives way to the next, and one that is only slow closes the breaker", async () => {
  const slow = Promise.withResolvers<void>();
  const answers = [
    () => Promise.reject(new Error("down")),
    () => new Promise(() => {}),
    () => slow.promise,
  ];
  using call = breaker(() => answers.shift()!(), { minimumCalls: 1, reset: 50 });
  await call().catch(() => undefined);
  for (const left of [1, 0])
    await expect
      .poll(() => (call().catch(() => undefined), answers.length), { interval: 20 })
      .toBe(left);
  await new Promise((resolve) => setTimeout(resolve, 60));
  slow.resolve();
  await expect.poll(() => call.state).toBe("closed");
});
