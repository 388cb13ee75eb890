// The rows of the table: what must hold for every kind of execution.
import { setTimeout as sleep } from "node:timers/promises";
import type { Budget } from "@plexus/mesh";
import { expect, vi } from "vitest";
import { fired } from "../../support/mesh.ts";
import { LIMIT_MS, type Inside } from "./kinds.ts";
import { MOST_CALLS, type Seen } from "./witness.ts";

/** One kind under one rule. */
export interface Cell {
  readonly seen: Seen;
  /**
   * Publishes an event, whose listener starts the execution. Resolves once `code` has returned.
   * If it throws, the execution fails with that error.
   */
  readonly run: (code: (inside: Inside) => Promise<unknown>, event?: EventOptions) => Promise<void>;
  readonly cancel: () => Promise<unknown>;
  readonly stopCascade: () => Promise<unknown>;
}

interface EventOptions {
  readonly tenant?: string;
  readonly budget?: Budget;
}

/** How long a cell waits for anything. */
export const PATIENTLY = { timeout: 20_000, interval: 20 };
/** Enough for the execution's own model call, and not for the witness's. */
export const ONE_CALL = { usd: 1.5 };

export type RuleName = keyof typeof RULES;

/** Each check gets the name of its kind. */
export const RULES = {
  tenant: {
    title: "works for the tenant of the work that has started it",
    async check({ run, seen }: Cell, kind: string) {
      await run(spendTwice, { tenant: `customer-${kind}` });
      expect(seen.refusal).toContain(`tenant:customer-${kind}`);
    },
  },
  money: {
    title: "spends from its request's budget of money",
    async check({ run, seen }: Cell) {
      await run(spendTwice, { budget: ONE_CALL });
      expect(seen.refusal).toContain("request:");
    },
  },
  calls: {
    title: "counts against its request's budget of calls",
    async check({ run, seen }: Cell) {
      await run(({ call }) => call("descend"), { budget: { calls: MOST_CALLS / 2 } });
      expect(seen.refusal).toContain(`budget of ${MOST_CALLS / 2} calls`);
    },
  },
  hops: {
    title: "passes on the hops that its request has left",
    async check({ run, seen }: Cell) {
      await run(({ call }) => call("descend"), { budget: { hops: MOST_CALLS / 2 } });
      expect(seen.refusal).toContain("budget of hops");
    },
  },
  time: {
    title: "passes on the time that its request has left",
    async check({ run, seen }: Cell) {
      await run(({ call }) => call("look"), { budget: { time: LIMIT_MS / 2 } });
      expectTimeLeft(seen, LIMIT_MS / 2);
    },
  },
  deadline: {
    title: "gives its calls no more time than it has itself",
    async check({ run, seen }: Cell) {
      await run(({ call }) => call("look"));
      expectTimeLeft(seen, LIMIT_MS);
    },
  },
  signal: {
    title: "fires its signal when it is canceled",
    check: cancelInCall,
  },
  cancellation: {
    title: "cancels its calls when it is canceled",
    async check(cell: Cell) {
      await cancelInCall(cell);
      await vi.waitUntil(() => cell.seen.held!.aborted, PATIENTLY);
    },
  },
  cascade: {
    title: "reaches no agent once its cascade is stopped",
    async check({ run, seen, stopCascade }: Cell) {
      const calling = run(async ({ call }) => {
        const isAnswered = () =>
          call("look").then(
            () => true,
            () => false,
          );
        while (await isAnswered()) await sleep(50);
      });
      await Promise.race([calling, vi.waitUntil(() => seen.calls > 1, PATIENTLY)]);
      expect(seen.calls).toBeGreaterThan(1);
      await stopCascade();
      await calling;
    },
  },
  outage: {
    title: "waits out an outage that outlasts its attempts",
    async check({ run }: Cell) {
      await run(failing(2, async () => undefined));
    },
  },
  effects: {
    title: "does not repeat a recorded effect when it runs again",
    async check({ run }: Cell) {
      let runs = 0;
      await run(failing(1, ({ effect }) => effect(() => ++runs)));
      expect(runs).toBe(1);
    },
  },
  sends: {
    title: "does not repeat a call that is not idempotent when it runs again",
    async check({ run, seen }: Cell) {
      await run(failing(1, ({ call }) => call("debit")));
      expect(seen.calls).toBe(1);
    },
  },
};

async function spendTwice({ ask, call }: Inside): Promise<void> {
  await ask();
  await call("spend");
}

/** Cancels the execution while it waits for the witness. Resolves once its signal has fired. */
async function cancelInCall({ run, seen, cancel }: Cell): Promise<void> {
  const holding = run(async ({ signal, call }) => {
    void call("hold").catch(() => undefined);
    await fired(signal);
  });
  await Promise.race([holding, vi.waitUntil(() => seen.held, PATIENTLY)]);
  await cancel();
  await holding;
}

function expectTimeLeft({ timeLeftMs }: Seen, limitMs: number): void {
  expect(timeLeftMs).toBeLessThanOrEqual(limitMs + 100); // the clocks of two processes differ
  expect(timeLeftMs).toBeGreaterThan(limitMs - 2 * PATIENTLY.timeout);
}

/** Lets the first executions meet a service that answers 503, after they have done their work. */
function failing(times: number, work: (inside: Inside) => Promise<unknown>) {
  let executions = 0;
  return async (inside: Inside): Promise<void> => {
    await work(inside);
    if (++executions <= times) throw Object.assign(new Error("HTTP 503"), { status: 503 });
  };
}
