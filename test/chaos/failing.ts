import { setTimeout as sleep } from "node:timers/promises";
import { agent } from "@plexus/core";
import { connect, type Mesh } from "@plexus/mesh";
import { seededRandom, startBroker } from "@plexus/testing";
import { z } from "zod";
import type { Campaign } from "./campaign.ts";
import { OWNER_FAULTS, isGoodOwner, runFailingOwner, type OwnerReport } from "./failing-owners.ts";
import { quiet } from "./quiet.ts";

/** How one of three replicas fails. */
export const FAULTS = ["throws", "hangs", "lies", "slow"] as const;

type Fault = (typeof FAULTS)[number];

/** What one of three replicas does to its callers, and for how long. */
export interface FailingPlan {
  readonly seed: number;
  readonly fault: Fault;
  readonly faultyMs: number;
  /** How long each caller rests between its calls. Default: not at all. */
  readonly restMs?: number;
  /** The fault lasts longer, until so many calls count: shares of a few calls say little. */
  readonly leastCalls?: number;
}

export interface FailingReport {
  readonly fault: Fault;
  readonly calls: number;
  /** Those that began a second after the fault or later. */
  readonly failedShare: number;
  /** What the replica drew of them while it failed. */
  readonly drawnShare: number;
  readonly tasks: number;
  readonly failedTasks: number;
  /** From its recovery until it has half of its fair share of the calls again. */
  readonly backMs: number;
}

const REPLICAS = 3;
const CALLERS = 16;
const WORK_MS = 2;
const MAX_SLOW_MS = 500; // half of the shortest timeout
const GRACE_MS = 1_000;
const WINDOW_MS = 250;
const MAX_BACK_MS = 5_000;
const MAX_FAILED_SHARE = 0.02;

const Teller = agent("teller", {
  capabilities: {
    quote: { input: z.number(), output: z.number(), idempotent: true, timeout: "2s" },
    settle: { input: z.number(), output: z.number(), durable: true, timeout: "1s" },
  },
});

/** One replica of three throws, hangs, lies or is slow, and recovers; then one of an entity's three owners. */
export const failingCampaign: Campaign = {
  summary:
    "one of three replicas, or of an entity's owners, throws, hangs, lies half the time or is ten times slower",
  async run({ seed, scale, log }) {
    const reports: FailingReport[] = [];
    for (const fault of FAULTS) {
      log(`it ${fault === "slow" ? "is slow" : fault}`);
      // One after the other: they would take each other's time.
      reports.push(await runFailing({ seed, fault, faultyMs: Math.max(2_000, 20_000 * scale) }));
    }
    const owners: OwnerReport[] = [];
    for (const fault of OWNER_FAULTS) {
      log(`an owner ${fault}`);
      const faultyMs = Math.max(10_000, 20_000 * scale);
      owners.push(await runFailingOwner({ seed, fault, faultyMs }));
    }
    const lines = reports.map(
      ({ fault, calls, failedShare, drawnShare, tasks, failedTasks, backMs }) =>
        `${fault.padEnd(6)}  ${calls} calls, ${percent(failedShare)} failed, ${percent(drawnShare)} drawn; ${tasks} tasks, ${failedTasks} failed; back in use after ${Math.round(backMs)} ms`,
    );
    for (const { fault, commands, failedShare, backMs } of owners) {
      lines.push(
        `owner ${fault}  ${commands} commands, ${percent(failedShare)} failed; back in use after ${Math.round(backMs)} ms`,
      );
    }
    return {
      ok: reports.every(isGood) && owners.every(isGoodOwner),
      figures: { reports, owners },
      lines,
    };
  },
};

/** Whether the promises hold. */
export function isGood({ failedShare, failedTasks, backMs }: FailingReport): boolean {
  return failedShare <= MAX_FAILED_SHARE && failedTasks === 0 && backMs <= MAX_BACK_MS;
}

function percent(share: number): string {
  return `${(share * 100).toFixed(2)} %`;
}

/** Calls and submits without a break while one replica fails for a time. */
export async function runFailing(plan: FailingPlan): Promise<FailingReport> {
  const { seed, fault, faultyMs, restMs = 0, leastCalls = 0 } = plan;
  const random = seededRandom(seed);
  await using broker = await startBroker();
  const join = (name: string): Promise<Mesh> =>
    connect({ servers: broker.url, name, http: false, log: quiet });
  const meshes = await Promise.all(
    ["caller", ...Array.from({ length: REPLICAS }, (_, n) => `replica-${n}`)].map(join),
  );
  const [mesh, ...hosts] = meshes as [Mesh, ...Mesh[]];
  try {
    const victim = Math.floor(random() * REPLICAS);
    let now: Fault | undefined;
    const answered: { at: number; by: number }[] = [];
    let load: Load | undefined;
    await Promise.all(
      hosts.map(async (host, by) => {
        const work = async (input: number): Promise<number> => {
          const bad = by === victim ? now : undefined;
          if (bad === "throws") throw new Error("broken");
          if (bad === "hangs") await new Promise(() => undefined);
          // Of the whole round trip: on a busy machine the work is the smallest part of it.
          await sleep(bad === "slow" ? Math.min(MAX_SLOW_MS, 10 * load!.usualMs) : WORK_MS);
          return bad === "lies" && random() < 0.5 ? ("nonsense" as never) : input;
        };
        const quote = (input: number): Promise<number> => {
          answered.push({ at: performance.now(), by });
          return work(input);
        };
        const options = { taskConcurrency: 16, drainTimeout: "100ms" } as const;
        await host.host(Teller, { quote, settle: work }, options);
      }),
    );
    await mesh.agents.waitFor(Teller, { instances: REPLICAS });

    const stop = new AbortController();
    load = new Load(mesh, stop.signal, restMs);
    await sleep(500 + random() * 500);
    now = fault;
    const beganMs = performance.now();
    await sleep(faultyMs);
    const { calls } = load;
    const counting = () => calls.filter(({ at }) => at >= beganMs + GRACE_MS);
    while (counting().length < leastCalls) await sleep(100);
    now = undefined;
    const recoveredMs = performance.now();
    const share = (fromMs: number, toMs: number): number => {
      const those = answered.filter(({ at }) => at >= fromMs && at < toMs);
      return those.filter(({ by }) => by === victim).length / Math.max(1, those.length);
    };
    let backMs = Infinity;
    while (backMs === Infinity && performance.now() - recoveredMs < 2 * MAX_BACK_MS) {
      await sleep(50);
      const at = performance.now();
      const isBack = share(Math.max(recoveredMs, at - WINDOW_MS), at) > 1 / REPLICAS / 2;
      if (isBack) backMs = at - recoveredMs;
    }
    stop.abort();
    await load.ended;
    const counted = counting();
    return {
      fault,
      calls: counted.length,
      failedShare: counted.filter(({ ok }) => !ok).length / counted.length,
      drawnShare: share(beganMs + GRACE_MS, recoveredMs),
      tasks: load.tasks,
      failedTasks: load.failedTasks,
      backMs,
    };
  } finally {
    await Promise.all(meshes.map((one) => one.close()));
  }
}

/** Callers that call again and again, and one that submits tasks. */
class Load {
  readonly calls: { readonly at: number; readonly tookMs: number; readonly ok: boolean }[] = [];
  tasks = 0;
  failedTasks = 0;
  readonly ended: Promise<unknown>;
  readonly #mesh: Mesh;
  readonly #signal: AbortSignal;

  constructor(mesh: Mesh, signal: AbortSignal, restMs: number) {
    this.#mesh = mesh;
    this.#signal = signal;
    const callers = Array.from({ length: CALLERS }, () => this.#call(restMs));
    this.ended = Promise.all([...callers, this.#submit(restMs)]);
  }

  /** The median of the last calls: that of the sound replicas, which answer most of them. */
  get usualMs(): number {
    const last = this.calls.slice(-4 * CALLERS).map(({ tookMs }) => tookMs);
    return last.toSorted((a, b) => a - b)[last.length >> 1] ?? WORK_MS;
  }

  async #call(restMs: number): Promise<void> {
    const { quote } = this.#mesh.get(Teller);
    while (!this.#signal.aborted) {
      const at = performance.now();
      const ok = await quote(1).then(
        () => true,
        () => false,
      );
      this.calls.push({ at, tookMs: performance.now() - at, ok });
      if (restMs > 0) await sleep(restMs);
    }
  }

  async #submit(restMs: number): Promise<void> {
    const results: Promise<void>[] = [];
    while (!this.#signal.aborted) {
      const n = this.tasks++;
      const settled = this.#mesh
        .submit(Teller, "settle", n, { timeout: "30s" })
        .then((task) => task.result({ timeout: "30s" }));
      results.push(
        settled.then(
          () => undefined,
          () => void this.failedTasks++,
        ),
      );
      await sleep(10 + restMs);
    }
    await Promise.all(results);
  }
}
