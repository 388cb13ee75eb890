import { NO_WORK, ON_WAIT, type Step } from "@plexus/core";
import { beforeEach, expect, test, vi } from "vitest";
import type { Quorum } from "../transport/jetstream/quorum.ts";
import { Deadline, type DeadlineOptions } from "./deadline.ts";

beforeEach(() => {
  vi.useFakeTimers();
  return () => {
    vi.useRealTimers();
    vi.restoreAllMocks();
  };
});

/** The deadline of an unconfirmed write that must be made only once, while the brokers lack. */
function inDoubt(isStored: boolean, options: DeadlineOptions = {}) {
  const step = { onWait: isStored ? ON_WAIT.patient : ON_WAIT.awaitedStep } as Step;
  const quorum = { isLacking: true, reason: "", watch: () => undefined };
  const deadline = new Deadline(
    "A write",
    options,
    quorum as unknown as Quorum,
    NO_WORK.with({ step }),
  );
  deadline.isInDoubt = true;
  return { deadline, quorum };
}

test("stored work waits for the outcome of a write until the brokers are back", () => {
  const { deadline, quorum } = inDoubt(true);
  vi.advanceTimersByTime(600_000);
  expect(deadline.signal.aborted).toBe(false);
  quorum.isLacking = false;
  vi.advanceTimersByTime(30_000);
  expect(deadline.signal.aborted).toBe(true);
  expect(deadline.unknownOutcome().details).toBeUndefined();
});

test("other code, and a stated timeout, do not wait longer", () => {
  const deadlines = [inDoubt(false).deadline, inDoubt(true, { timeout: "30s" }).deadline];
  vi.advanceTimersByTime(30_000);
  expect(deadlines.map(({ signal }) => signal.aborted)).toEqual([true, true]);
});

test("a write that was never sent times out, and blames the broker", () => {
  const { deadline } = inDoubt(true);
  deadline.isInDoubt = false;
  vi.advanceTimersByTime(30_000);
  expect(deadline.signal.reason).toMatchObject({ code: "TIMEOUT", details: { broker: true } });
});

test("a stated timeout does not blame brokers that work", () => {
  const { deadline, quorum } = inDoubt(true, { timeout: 200 });
  quorum.isLacking = false;
  vi.advanceTimersByTime(200);
  expect(deadline.signal.reason).toMatchObject({ code: "TIMEOUT", details: undefined });
});
