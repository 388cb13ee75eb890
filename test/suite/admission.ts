// Most test files wait for timers more than they compute, and some keep several processes busy. A fixed number of workers
// therefore leaves the processors idle at one time, and starves the tests of leases at another.
import { availableParallelism, cpus } from "node:os";
import {
  ForksPoolWorker,
  type PoolOptions,
  type PoolRunnerInitializer,
  type WorkerRequest,
  type WorkerResponse,
} from "vitest/node";

const POOL = "admitting";
const SAMPLE_MS = 1_000;
/** About what a file uses on average. */
const IDLE_PROCESSORS = 0.4;

/** False under a quota or an affinity mask, where the idle processors may not be this run's to use. */
const canSeeIdleTime = availableParallelism() === cpus().length;

const machineIdleMs = () => cpus().reduce((sum, { times }) => sum + times.idle, 0);

/**
 * The options of a project that always runs `least` files at once. It begins one more, up to `most`, after each second in
 * which the processors had room for it.
 */
export function filesAtOnce(least: number, most: number) {
  return { pool: admittingPool(least), maxWorkers: canSeeIdleTime ? most : least };
}

/** vitest's pool of processes, in which a worker beyond the first `least` waits for idle processors before each file. */
export function admittingPool(least: number, idleMs = machineIdleMs): PoolRunnerInitializer {
  const admission = new Admission(least, idleMs);
  return { name: POOL, createPoolWorker: (options) => new HeldWorker(options, admission) };
}

class Admission {
  readonly #least: number;
  readonly #running = new Set<object>();
  readonly #held = new Map<object, () => void>();

  constructor(least: number, idleMs: () => number) {
    this.#least = least;
    let last = { at: performance.now(), idleMs: idleMs() };
    setInterval(() => {
      const now = { at: performance.now(), idleMs: idleMs() };
      if ((now.idleMs - last.idleMs) / (now.at - last.at) >= IDLE_PROCESSORS) this.#admit();
      last = now;
    }, SAMPLE_MS).unref();
  }

  enter(worker: object, begin: () => void): void {
    this.#held.set(worker, begin);
    if (this.#running.size < this.#least) this.#admit();
  }

  leave(worker: object): void {
    this.#held.delete(worker);
    this.#running.delete(worker);
    if (this.#running.size < this.#least) this.#admit();
  }

  #admit(): void {
    const [next] = this.#held;
    if (next === undefined) return;
    const [worker, begin] = next;
    this.#held.delete(worker);
    this.#running.add(worker);
    begin();
  }
}

class HeldWorker extends ForksPoolWorker {
  override readonly name = POOL; // vitest reuses a worker only if it has the name of its pool
  readonly #admission: Admission;

  constructor(options: PoolOptions, admission: Admission) {
    super(options);
    this.#admission = admission;
  }

  override async start(): Promise<void> {
    await super.start();
    this.on("exit", () => this.#admission.leave(this));
    this.on("message", ({ type }: WorkerResponse) => {
      if (type === "testfileFinished") this.#admission.leave(this);
    });
  }

  override send(message: WorkerRequest): void {
    if (message.type === "run") this.#admission.enter(this, () => super.send(message));
    else super.send(message);
  }
}
