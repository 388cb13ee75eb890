import { seededRandom } from "@plexus/testing";
import { describe, expect, test } from "vitest";
import { decide, type Memory } from "./decision.ts";
import type { Load } from "./load.ts";
import { policySchema, type ScalePolicy } from "./policy.ts";
import { simulate } from "./simulation.ts";

const IDLE: Load = {
  agent: "a",
  backlog: 0,
  oldestMs: 0,
  ready: 1,
  slots: 4,
  running: 0,
  ended: 0,
  workMs: 0,
  waitMs: 0,
  calls: 0,
  partitions: 0,
};
const policyOf = (more: Partial<ScalePolicy>) =>
  policySchema.parse({ max: 10, target: { backlog: 10 }, stabilize: { up: 0, down: 0 }, ...more });
const times = <T>(length: number, value: T): T[] => Array.from({ length }, () => value);

/** The replicas after each second. */
function course(
  more: Partial<ScalePolicy>,
  replicas: number,
  seen: (Partial<Load> | string)[],
  beginMs = 0,
): number[] {
  let memory: Memory | undefined;
  return seen.map((one, second) => {
    const loads = typeof one === "string" ? one : [{ ...IDLE, ready: replicas, ...one }];
    ({ to: replicas, memory } = decide(
      [{ name: "a", policy: policyOf(more), replicas, loads, memory }],
      beginMs + second * 1_000,
    )[0]!);
    return replicas;
  });
}

describe("a decision", () => {
  test("goes by steps, within minimum and maximum", () => {
    const step = { up: 4, down: 5, every: 2_000 };
    expect(course({ step }, 1, times(5, { backlog: 900 }))).toEqual([5, 5, 9, 9, 10]);
    expect(course({ step, min: 2 }, 10, times(3, {}))).toEqual([5, 5, 2]);
  });

  test("warns of replicas that have not joined for 20 s, until they have", () => {
    let memory: Memory | undefined;
    const warned = [1, 1, 1, 2, 1].map((ready, step) => {
      const situation = { name: "a", policy: policyOf({ min: 2 }), replicas: 2, memory };
      const [decision] = decide([{ ...situation, loads: [{ ...IDLE, ready }] }], step * 10_000);
      ({ memory } = decision!);
      return decision!.reasons.some((reason) => reason.startsWith("1 of 2 replicas run no a:"));
    });
    expect(warned).toEqual([false, false, true, false, false]);
  });

  test("names what the mesh has when a policy's name has matched nothing for 20 s", () => {
    const loads = [{ ...IDLE, agent: "suport", ready: 0, others: ["assistant-support", "clerk"] }];
    const situation = { name: "chat", policy: policyOf({}), replicas: 1, loads };
    const { memory } = decide([situation], 0)[0]!;
    expect(decide([{ ...situation, memory }], 20_000)[0]!.reasons.at(-1)).toMatch(
      /no agent, assistant or graph has that name \(the mesh has support, clerk\).*Did you mean "?support/,
    );
  });

  test("tells work that cannot run from no work", () => {
    const reasons = [0, 7].map((blocked) => {
      const loads = [{ ...IDLE, blocked }];
      return decide([{ name: "a", policy: policyOf({}), replicas: 1, loads }], 0)[0]!.reasons[0];
    });
    expect(reasons).toEqual(["no work: needs 0", expect.stringMatching(/7 waiting.*needs 0/)]);
  });

  test("follows only a need that lasts", () => {
    const loads = [50, 20, 50, 50, 10, 10, 10].map((backlog) => ({ backlog }));
    expect(course({ stabilize: { up: "2s", down: "3s" } }, 2, loads)).toEqual([
      2, 2, 2, 5, 5, 5, 1,
    ]);
  });

  test("wakes at once, and goes to zero after a time without work", () => {
    const policy = { min: 0, zeroAfter: 2_000, stabilize: { up: 60_000, down: 0 } };
    expect(course(policy, 0, [{}, { backlog: 1 }, {}, {}])).toEqual([0, 1, 1, 0]);
  });

  test.each([{ expecting: true }, { queueless: true }, { calls: 0.01 }])(
    "keeps one for %j",
    (load) => {
      expect(course({ min: 0 }, 3, [load])).toEqual([1]);
    },
  );

  test.each([{ held: true, backlog: 900 }, { ready: 0, backlog: 900 }, "no broker"])(
    "changes nothing for %j",
    (load) => {
      expect(course({}, 3, [load])).toEqual([3]);
    },
  );

  test("counts calls as utilization, by default", () => {
    expect(course({ target: {} }, 2, [{ calls: 2.5 }])).toEqual([4]);
  });

  test("waits longer the more partitions would move", () => {
    expect(course({}, 2, times(9, { partitions: 4 })).indexOf(1)).toBe(2);
    expect(course({}, 2, times(9, { partitions: 16 })).indexOf(1)).toBe(8);
  });

  test("follows a schedule in its time zone", () => {
    const schedule = [{ cron: "0 8 * * *", for: 2_000, timeZone: "Europe/Berlin", min: 6 }];
    expect(course({ schedule }, 1, times(4, {}), Date.parse("2026-07-01T05:59:59Z"))).toEqual([
      1, 6, 6, 1,
    ]);
  });

  test("shares what a pin leaves of the budget", () => {
    const busy = {
      name: "a",
      policy: policyOf({}),
      replicas: 8,
      loads: [{ ...IDLE, backlog: 900 }],
    };
    const all = [
      busy,
      { ...busy, policy: policyOf({ cost: 2 }) },
      { ...busy, fixed: { replicas: 12, why: "pinned" } },
    ];
    expect(decide(all, 0, 20).map(({ to }) => to)).toEqual([4, 2, 12]);
    expect(decide(all, 0, 5).map(({ to }) => to)).toEqual([1, 1, 12]);
    expect(decide(all, 0, 20)[0]!.reasons).toEqual([
      "backlog 900, target 10 for each replica: needs 90",
      "at most 8 more in 5 s",
      "the maximum is 10",
      "the budget of 20 allows 4",
    ]);
  });
});

test.each([
  [{ min: 11 }, "above max"],
  [{ target: { utilization: 70 } }, "0.7 is 70"],
  [{ zeroAfter: "soon" }, "milliseconds"],
  [{ schedule: [{ cron: "daily", for: "1h", min: 1 }] }, "cron"],
  [{ schedule: [{ cron: "0 8 * * *", timeZone: "Mars", for: "1h", min: 1 }] }, "timeZone"],
])("the policy %j is refused", (policy, words) => {
  expect(() => policyOf(policy as ScalePolicy)).toThrow(words);
});

describe.each([{ backlog: 12 }, { wait: 1_000 }, { utilization: 0.7 }])(
  "synthetic load under %j",
  (target) => {
    test.each([20, 500, 20_000])(
      "tasks of %i ms are served without flapping or waste",
      (taskMs) => {
        const random = seededRandom(taskMs);
        // 1× fills half a replica.
        const arrivals = [...times(300, 1), ...times(1_200, 8), ...times(200, 0)].map(
          (factor) => ((factor * 8_000) / taskMs) * (0.8 + 0.4 * random()),
        );
        const policy = policySchema.parse({ min: 0, max: 20, target });
        const result = simulate("a", policy, {
          arrivals,
          taskMs,
          slots: 16,
          startMs: 2_000,
          beginMs: 0,
        });
        const high = result.changes.filter(({ second }) => second > 300 && second <= 1_500);
        const rises = high.map(({ from, to }) => to > from);
        expect(rises.filter((up, at) => up !== (rises[at - 1] ?? up)).length).toBeLessThanOrEqual(
          2,
        );
        expect(result.left).toBe(0);
        expect(result.changes.at(-1)!.to).toBe(0);
        expect(result.waitP95Ms).toBeLessThan(1_000);
        expect(result.replicaSeconds).toBeLessThan(11_000);
      },
    );
  },
);
