// The real `breaker()` and the real sequence of an attempt, on a manual clock. The simulation only
// supplies what a mesh would: a queue that delivers work when it is due, and buckets with latency.
import {
  ON_WAIT,
  Work,
  canceledError,
  keptOf,
  patienceOf,
  resolveRetry,
  runAttempt,
  sleep,
  toMeshError,
  turnKeepers,
  type AttemptedWork,
  type PastFailure,
  type Scope,
  type RunningAttempt,
} from "@plexus/core";
import { seededRandom } from "@plexus/testing";
import { afterEach, expect, test, vi } from "vitest";
import type { Fleet } from "../base/fleet.ts";
import { localFleet } from "../base/local-fleet.ts";
import { breaker } from "../guard.ts";
import { closeBreaker } from "../resilience/health.ts";

const { PLEXUS_SIM_SEED: ONLY, PLEXUS_SIM_SCHEDULES: SCHEDULES = 4 } = process.env;
const SEEDS = ONLY ? [Number(ONLY)] : Array.from({ length: Number(SCHEDULES) }, (_, at) => at + 1);
const BACKLOG = process.env["PLEXUS_TEST_FULL"] ? 10_000 : 500;
const MINUTE = 60_000;
const STEP_MS = 250;
const PATIENCE = patienceOf("nobody", resolveRetry());
const OBSERVER = {
  log: { warn: () => undefined },
  metrics: { work: { waiting: () => () => undefined } },
  quarantine: { admit: () => undefined },
};

interface Job {
  readonly agent: string;
  readonly tenant?: string;
  /** The number of calls that the handler makes, without an effect. */
  readonly calls: number;
  readonly deadlineAt: number;
  runs: number;
  checks: number;
  attempt: number;
  last?: PastFailure;
  running?: AbortController;
  end?: { readonly how: "done" | "canceled" | "given up"; readonly at: number };
}

/** The work of a job's attempt, as a mesh builds it for a task. */
function workOf(job: Job, signal: AbortSignal, work: RunningAttempt): Work {
  const handler: Partial<Scope> = {
    onWait: ON_WAIT.submitted,
    agent: job.agent,
    tenant: job.tenant,
    signal,
    execution: { running: work, repeat: job.last && "again", pauseTimeout() {} } as never,
    get timeLeftMs() {
      return job.deadlineAt - Date.now();
    },
    renew() {},
  };
  return new Work(handler as Scope);
}

afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

class World implements Disposable {
  readonly random: () => number;
  readonly jobs: Job[] = [];
  readonly requests: number[] = [];
  /** The places that the limit has offered while work waited and the service took requests. */
  offered = 0;
  writes = 0;
  #open = 0;
  #perMinute: number;
  #pausedUntil = 0;
  #asksForMs = 0;
  #askedAt = 0;
  readonly #limits: { perMinute: number; from: number; until: number }[] = [];
  readonly #broker = localFleet();
  readonly #hosts: ReturnType<World["start"]>[] = [];

  constructor(seed: number, perMinute: number) {
    vi.useFakeTimers({ now: 0 });
    this.random = seededRandom(seed);
    vi.spyOn(Math, "random").mockImplementation(seededRandom(seed + 1));
    this.#perMinute = perMinute;
    this.deploy(perMinute);
  }

  /** Replaces the three processes. */
  deploy(perMinute: number): void {
    this.#perMinute = perMinute;
    for (const limit of this.#limits) limit.until = Math.min(limit.until, Date.now());
    this.#limits.push({ perMinute, from: Date.now(), until: Infinity });
    for (const host of this.#hosts.splice(0)) host.call[Symbol.dispose]();
    for (let count = 0; count < 3; count++) this.#hosts.push(this.start());
  }

  replaceOne(): void {
    this.#hosts.shift()!.call[Symbol.dispose]();
    this.#hosts.push(this.start());
  }

  /** Makes the service answer its next request with a 429. */
  pause(ms: number): void {
    this.#asksForMs = ms;
  }

  async lift(): Promise<void> {
    this.#pausedUntil = this.#asksForMs = 0;
    await closeBreaker(this.#broker, { model: "api", key: "service" });
  }

  submit(count: number, more: Partial<Job> = {}): Job[] {
    const usualJob = { agent: "a", calls: 1, deadlineAt: Infinity, runs: 0, checks: 0, attempt: 1 };
    const jobs = Array.from({ length: count }, () => ({ ...usualJob, ...more }));
    for (const [at, job] of jobs.entries()) this.#queue(job, at);
    this.jobs.push(...jobs);
    this.#open += count;
    return jobs;
  }

  cancel(jobs: readonly Job[]): void {
    for (const job of jobs) {
      this.#end(job, "canceled");
      job.running?.abort(canceledError("The job is canceled."));
    }
  }

  /** Lets time pass, but no longer than work is open. */
  async pass(ms: number): Promise<void> {
    for (const end = Date.now() + ms; Date.now() < end && this.#open > 0;) {
      if (Date.now() >= this.#pausedUntil) this.offered += (this.#perMinute * STEP_MS) / MINUTE;
      await vi.advanceTimersByTimeAsync(STEP_MS);
    }
  }

  get mostRuns(): number {
    return Math.max(...this.jobs.map(({ runs }) => runs));
  }

  /** The most requests by which any second or minute has exceeded the highest limit in it. */
  get excess(): number {
    let most = -Infinity;
    for (const periodMs of [1_000, MINUTE]) {
      let from = 0;
      for (const [index, at] of this.requests.entries()) {
        while (this.requests[from]! <= at - periodMs) from++;
        // Calls that wait in place keep the places of the earlier limit.
        const inForce = this.#limits.filter(
          (one) => one.from <= at && one.until > at - periodMs - 10_000,
        );
        const highest = Math.max(...inForce.map(({ perMinute }) => perMinute));
        most = Math.max(most, index - from + 1 - Math.ceil((highest * periodMs) / MINUTE));
      }
    }
    return most;
  }

  start() {
    const latency = () => sleep(1 + this.random() * 4);
    const fleet: Fleet = {
      ...this.#broker,
      mesh: "simulated",
      client: `host-${this.random()}`,
      bucket: (name) => {
        const bucket = this.#broker.bucket(name);
        return {
          get: (key) => bucket.get(key),
          keys: () => bucket.keys(),
          watch: (listener, key) => bucket.watch(listener, key),
          ageMs: async () => Date.now() - this.#askedAt,
          put: async (...write) => {
            await latency();
            const revision = await bucket.put(...write);
            if (name === "rates") this.writes++;
            return revision;
          },
        };
      },
    };
    const limit = { requests: this.#perMinute, per: "1m" } as const;
    const call = breaker(() => this.#serve(), { fleet, name: "api", limit });
    return { call, keeper: [...turnKeepers].at(-1)! };
  }

  [Symbol.dispose](): void {
    for (const host of this.#hosts) host.call[Symbol.dispose]();
  }

  #serve(): void {
    this.requests.push(Date.now());
    if (this.#asksForMs === 0) return;
    const headers = { "retry-after": String(this.#asksForMs / 1_000) };
    this.#askedAt = Date.now();
    this.#pausedUntil = this.#askedAt + this.#asksForMs;
    this.#asksForMs = 0;
    throw new Error("Busy.", { cause: { status: 429, headers } });
  }

  #queue(job: Job, delayMs: number): void {
    setTimeout(() => job.end ?? this.#execute(job), delayMs + this.random() * 300);
  }

  #end(job: Job, how: NonNullable<Job["end"]>["how"]): void {
    if (job.end === undefined) this.#open--;
    job.end ??= { how, at: Date.now() };
  }

  #execute(job: Job): void {
    const { call, keeper } = this.#hosts[Math.floor(this.random() * this.#hosts.length)]!;
    const { signal } = (job.running = new AbortController());
    const handler = async (): Promise<void> => {
      job.runs++;
      await sleep(this.random() * 30);
      for (let made = 0; made < job.calls; made++) await call();
    };
    const work: AttemptedWork = {
      deathCount: () => undefined,
      lastFailure: () => job.last,
      run(attempt) {
        const { refusal } = attempt;
        if (refusal) return (job.checks++, { error: refusal });
        return workOf(job, signal, attempt)
          .run(handler)
          .then(
            () => ({ value: undefined }),
            (error: unknown) => ({ error: toMeshError(error), accident: true }),
          );
      },
      facts: () => ({
        kind: "task",
        owner: job.agent,
        title: "a job",
        fields: {},
        attempt: job.attempt,
        history: job.last ? [job.last] : [],
        patience: PATIENCE,
        leftMs: job.deadlineAt - Date.now(),
      }),
      complete: () => this.#end(job, "done"),
      postpone: (_, next) => {
        Object.assign(job, { attempt: next.attempt, last: keptOf(next) });
        this.#queue(job, next.delayMs);
      },
      // A process that leaves hands its work to another.
      giveUp: ({ code }) =>
        code === "CANCELED" ? this.#queue(job, 0) : this.#end(job, "given up"),
    };
    // Work asks the last keeper of its service, which must be that of its own process.
    turnKeepers.delete(keeper);
    turnKeepers.add(keeper);
    void runAttempt(OBSERVER, work, { claim: [], prepare: [] });
  }
}

const lost = ({ end, deadlineAt }: Job) => end?.how === "given up" && deadlineAt === Infinity;
const endOf = (jobs: readonly Job[]) => Math.max(...jobs.map(({ end }) => end?.at ?? Infinity));

test.each(SEEDS)(
  "under schedule %d, all work ends, and the limit holds and is used",
  async (seed) => {
    const base = [6, 12, 24, 48][seed % 4]!;
    using world = new World(seed, base);
    const { random } = world;
    const below = (count: number) => Math.floor(random() * count);
    const submit = (minutes: number) =>
      world.submit(Math.ceil(base * minutes), {
        agent: `agent-${below(2)}`,
        tenant: `tenant-${below(3)}`,
        calls: random() < 0.2 ? 2 : 1,
        deadlineAt: random() < 0.25 ? Date.now() + (1 + below(4)) * MINUTE : Infinity,
      });
    const batches = [submit(2), submit(2), world.submit(base * 3)];
    const changes: (() => unknown)[] = [
      () => batches.push(submit(random() * 3)),
      () => world.cancel(batches[below(batches.length)]!),
      () => world.cancel(world.jobs.filter(() => random() < 0.2)),
      () => world.deploy(Math.ceil(base * [0.5, 1, 3][below(3)]!)),
      () => world.replaceOne(),
      () => world.pause((5 + below(100)) * 1_000),
      async () => (world.pause(60 * MINUTE), await world.pass(MINUTE), world.lift()),
    ];
    for (let round = 0; round < 8; round++) {
      await world.pass((0.3 + random()) * MINUTE);
      await changes[below(changes.length)]!();
      batches.push(submit(1));
    }
    await world.pass(300 * MINUTE);

    const used = world.requests.length / world.offered;
    expect(world.jobs.filter((job) => job.end === undefined || lost(job))).toEqual([]);
    expect(world.excess).toBeLessThanOrEqual(0);
    expect(used).toBeGreaterThanOrEqual(0.9);
  },
);

test("a large backlog runs each handler at most three times, and a call costs one write", async () => {
  using world = new World(1, BACKLOG * 0.6);
  world.submit(BACKLOG);
  await world.pass(15_000);
  const before = { writes: world.writes, requests: world.requests.length };
  await world.pass(10 * MINUTE);
  expect(world.requests).toHaveLength(BACKLOG);
  expect(world.mostRuns).toBeLessThanOrEqual(3);
  // Each process also renews its membership.
  expect(world.writes - before.writes).toBeLessThan(BACKLOG - before.requests + 30);
  expect(world.requests.length / world.offered).toBeGreaterThan(0.95);
}, 120_000);

test("work behind a canceled backlog, and its deadline, do not wait for the backlog's turns", async () => {
  using world = new World(1, 60);
  const mistake = world.submit(200);
  await world.pass(2_000);
  const right = world.submit(10, { deadlineAt: 2 * MINUTE });
  await world.pass(2_000);
  world.cancel(mistake);
  await world.pass(10 * MINUTE);
  expect(right.map(({ end }) => end?.how)).toEqual(right.map(() => "done"));
  expect(endOf(right)).toBeLessThan(MINUTE);
});

test.each([
  ["a raised limit", async (world: World) => world.deploy(6_000)],
  ["a lifted pause", (world: World) => world.lift()],
])("%s reaches all of a backlog within a minute", async (what, change) => {
  const isPaused = what.includes("pause");
  using world = new World(1, isPaused ? 6_000 : 1);
  if (isPaused) world.pause(60 * MINUTE);
  const jobs = world.submit(100);
  await world.pass(2 * MINUTE);
  await change(world);
  await world.pass(MINUTE);
  expect(endOf(jobs)).toBeLessThan(3 * MINUTE);
  expect(world.mostRuns).toBeLessThanOrEqual(3);
});

test.each([10, 120])(
  "at %d a minute, agents share equally, and so do an agent's tenants",
  async (limit) => {
    using world = new World(1, limit);
    const tenants = ["x", "y", "z"].map((tenant) => world.submit(40, { tenant }));
    await world.pass(20_000);
    const other = world.submit(80, { agent: "b" });
    const from = Date.now();
    await world.pass((120 / limit) * MINUTE);
    const done = (jobs: Job[]) => jobs.filter(({ end }) => end && end.at > from).length;
    expect(done(other)).toBeGreaterThan(50);
    for (const jobs of tenants) expect(done(jobs)).toBeGreaterThan(14);
  },
);

test("the canceled tasks of many tenants leave no places behind", async () => {
  using world = new World(1, 30);
  const mistakes = Array.from({ length: 300 }, (_, at) => world.submit(1, { tenant: `t${at}` }));
  const right = world.submit(1, { agent: "b" });
  await world.pass(1_000);
  world.cancel(mistakes.flat());
  await world.pass(10 * MINUTE);
  expect(endOf(right)).toBeLessThan(MINUTE);
});

test("work with three calls ends, although places are further apart than its patience", async () => {
  using world = new World(1, 2);
  const jobs = world.submit(10, { calls: 3 });
  await world.pass(60 * MINUTE);
  expect(endOf(jobs)).toBeLessThan(18 * MINUTE);
  expect(world.requests.length).toBeLessThanOrEqual(31);
  expect(world.mostRuns).toBeLessThanOrEqual(3);
});
