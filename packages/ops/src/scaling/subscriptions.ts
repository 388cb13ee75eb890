import { didYouMean } from "@plexus/core";
import type { Mesh, TopicLag } from "@plexus/mesh";
import type { Load } from "./load.ts";

/** The lags are reused for this many times as long as they took to read, so that many partitions do not keep the broker busy. */
const REUSE = 10;
const MAX_REUSE_MS = 10_000;

/** Reads how many events of subscriptions could run now. */
export class Subscriptions {
  readonly #mesh: Mesh;
  #lags: Promise<TopicLag[]> | undefined;
  #freshUntilMs = 0;
  readonly #lastActive = new Map<string, number>();

  constructor(mesh: Mesh) {
    this.#mesh = mesh;
  }

  /** The events that an agent's listening capabilities could run. */
  async runnableFor(agent: string): Promise<number> {
    return runnable((await this.#read()).filter((lag) => lag.agent === agent));
  }

  /** The load of the named subscriptions of this name, on all topics. Members are not registered, so each replica counts as ready. */
  async load(name: string, replicas: number): Promise<Load> {
    const all = await this.#read();
    const own = all.filter(({ subscription }) => subscription === name);
    const lastActive = Math.max(0, ...own.map((lag) => lag.lastActive ?? 0));
    // Quick handlers leave no backlog in a sample, so any delivery since the last sample counts as work.
    const ended = Number(lastActive > (this.#lastActive.get(name) ?? lastActive));
    this.#lastActive.set(name, lastActive);
    const near = didYouMean(
      name,
      all.map(({ subscription }) => subscription),
    );
    return {
      agent: `subscription ${name}`,
      backlog: runnable(own),
      blocked: own.reduce((sum, lag) => sum + lag.pending + lag.ackPending, 0) - runnable(own),
      oldestMs: 0,
      ready: own.length > 0 ? replicas : 0,
      slots: 0,
      running: 0,
      ended,
      workMs: 0,
      waitMs: 0,
      calls: 0,
      partitions: 0,
      held: this.#mesh.halts().some(({ agent }) => agent === undefined),
      ...(own.length === 0 && {
        queueless: true,
        missing: `no topic has a subscription ${name}.${near}`,
      }),
    };
  }

  #read(): Promise<TopicLag[]> {
    const askedMs = performance.now();
    if (this.#lags && askedMs < this.#freshUntilMs) return this.#lags;
    const { topics } = this.#mesh;
    const read = async () =>
      (await Promise.all((await topics.list()).map(({ topic }) => topics.lag(topic)))).flat();
    this.#freshUntilMs = Infinity;
    return (this.#lags = read().finally(() => {
      this.#freshUntilMs = askedMs + Math.min(REUSE * (performance.now() - askedMs), MAX_REUSE_MS);
    }));
  }
}

function runnable(lags: readonly TopicLag[]): number {
  return lags.reduce((sum, lag) => sum + (lag.paused ? 0 : lag.runnable), 0);
}
