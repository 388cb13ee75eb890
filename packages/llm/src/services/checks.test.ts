import {
  MeshError,
  ON_WAIT,
  Work,
  nextAttempt,
  patienceOf,
  resolveRetry,
  toMeshError,
  type Scope,
} from "@plexus/core";
import { expect, test } from "vitest";
import { localFleet } from "../base/local-fleet.ts";
import { breaker } from "../guard.ts";

const task = new Work({ onWait: ON_WAIT.submitted } as Scope);

/** Uses the service's one place, and returns the refusal of the next call. */
async function refused(per: "8s" | "1h") {
  const fleet = { ...localFleet(), mesh: "checks" };
  const shop = breaker(() => "sold", { fleet, name: "shop", limit: { requests: 1, per } });
  await shop();
  const error = await task.run(shop).then(() => expect.unreachable(), toMeshError);
  return { error, [Symbol.dispose]: () => shop[Symbol.dispose]() };
}

const own = (cause?: unknown) => new MeshError("CONFLICT", "Busy.", { retryable: true, cause });

function after(error: MeshError) {
  const retry = resolveRetry({ first: "12s" });
  const failed = { error, patience: patienceOf("nobody", retry), attempt: 1, history: [] };
  return nextAttempt(failed, { random: () => 0.9 })!;
}

test("a handler that turns a refusal into its own error is retried after its back-off", async () => {
  using call = await refused("8s");
  expect(after(own(call.error))).toEqual(after(own()));
});

test("work whose handler disposes of its breaker sleeps until its turn, as nothing could check", async () => {
  const call = await refused("1h");
  expect(after(call.error).delayMs).toBeLessThanOrEqual(45_000);
  call[Symbol.dispose]();
  expect(after(call.error).delayMs).toBeGreaterThan(3_000_000);
});

test("a handler that asks for a longer wait than the service gets it", async () => {
  using call = await refused("8s");
  const details = { retryAfterMs: 600_000 };
  const next = after(new MeshError("RATE_LIMITED", "Later.", { details, cause: call.error }));
  expect(next.delayMs).toBeGreaterThanOrEqual(600_000);
  expect(next.turn).toBeUndefined();
});
