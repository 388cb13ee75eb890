import { MeshError, isMeshError, sleep, withoutWords } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { BrokerOperation } from "../../base/stalls.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import type { ScheduleRecord } from "./schedule.ts";
import { isDue, step, type Firings } from "./step.ts";
import type { ScheduleStore, Stored } from "./store.ts";
import type { FailedWork } from "../../base/failed-work.ts";

const TICK_MS = 100;
const CLOCK_MS = 2_000;
const REREAD_MS = 30_000; // reread as a fallback, because a change notification can be lost
const UNCHANGED_MS = 270_000; // a bucket without new writes is reread this much later
const REST_MS = 500;
const AT_ONCE = 64;

/** Fires one agent's schedules for one term of leadership. Uses the broker's clock, and never this machine's date. */
export class ScheduleLeader {
  readonly #runtime: Runtime;
  readonly #store: ScheduleStore;
  readonly #work: Firings;
  readonly #agent: string;
  readonly #term: AbortSignal;
  readonly #known = new Map<string, Stored>();
  /** The keys of due schedules, in the order in which they are processed. */
  readonly #queue = new Set<string>();
  /** The keys of schedules that are being processed, or are pausing before a retry. */
  readonly #taken = new Set<string>();
  readonly #running = new Set<Promise<void>>();
  readonly #letters: FailedWork<{ readonly key: string; readonly due: number }>;
  #offsetMs = -Infinity;

  constructor(
    runtime: Runtime,
    store: ScheduleStore,
    work: Firings,
    agent: string,
    term: AbortSignal,
  ) {
    this.#runtime = runtime;
    this.#store = store;
    this.#work = work;
    this.#agent = agent;
    this.#term = term;
    this.#letters = runtime.failedWork({
      kind: "schedule",
      owner: agent,
      // Use the schedule as it is now, because an operator may have corrected its input.
      async retry({ key, due }) {
        const { record } = await store.read(key);
        if (!record) throw new MeshError("NO_SCHEDULE", `Schedule ${key} has been removed.`);
        await work.begin(record, due);
      },
    });
  }

  /** Fires schedules until the term ends or the schedules cannot be read. Then rejects, so that another process can lead. */
  async lead(): Promise<void> {
    const { log, metrics } = this.#runtime;
    const pattern = `${this.#agent}.*`;
    const news = this.#store.follow(pattern, (stored) => this.#learn(stored));
    const ticks = setInterval(() => this.#tick(), TICK_MS);
    /** The bucket's newest revision before the last complete read. While that stays the newest, no notification can have been lost. */
    let readUpTo: number | undefined;
    const sealed = (schedule: string, err: unknown): void => {
      readUpTo = undefined;
      log.error({ err, schedule }, "a schedule cannot be read, so it does not fire");
    };
    let rereadAt = 0;
    const unwatch = this.#store.history.watch(() => {
      this.#known.clear();
      [rereadAt, readUpTo] = [0, undefined];
    });
    try {
      for (let reconnects = 0; ; await sleep(CLOCK_MS, this.#term)) {
        const { now, upTo } = await this.#store.open();
        this.#offsetMs = now - nowMs();
        const isCurrent = nowMs() < rereadAt + (upTo === readUpTo ? UNCHANGED_MS : 0);
        if (isCurrent && reconnects === metrics.reconnects.value) continue;
        readUpTo = upTo;
        [rereadAt, reconnects] = [nowMs() + REREAD_MS, metrics.reconnects.value];
        for (const stored of await this.#store.find(pattern, sealed)) this.#learn(stored);
      }
    } catch (error) {
      this.#note(error);
      throw error;
    } finally {
      clearInterval(ticks);
      news.unsubscribe();
      unwatch();
      this.#offsetMs = -Infinity;
      this.#letters.close();
      await Promise.all(this.#running);
    }
  }

  /** Publishes a broker refusal through the registry, so that users who wait for a firing can see the reason. */
  #note(error: unknown): void {
    if (!isMeshError(error)) return;
    this.#runtime.link.refusals.obstacles.note({ stops: "schedules", agent: this.#agent }, error);
  }

  get #operation(): BrokerOperation {
    return { agent: this.#agent, what: "fire its schedules" };
  }

  get #now(): number {
    return Math.floor(nowMs() + this.#offsetMs);
  }

  #learn(stored: Stored): void {
    if (stored.revision > (this.#known.get(stored.key)?.revision ?? 0))
      this.#known.set(stored.key, stored);
  }

  #tick(): void {
    const now = this.#now;
    for (const { key, record } of this.#known.values())
      if (record && isDue(record, now) && !this.#taken.has(key)) this.#queue.add(key);
    this.#fill();
  }

  #fill(): void {
    for (const key of this.#queue) {
      if (this.#running.size >= AT_ONCE || this.#term.aborted) return;
      this.#queue.delete(key);
      this.#taken.add(key);
      const turn = this.#turn(key).finally(() => {
        this.#running.delete(turn);
        this.#fill();
      });
      this.#running.add(turn);
    }
  }

  async #turn(key: string): Promise<void> {
    const moved = await this.#fire(key).catch(async (err: unknown) => {
      this.#note(err);
      this.#runtime.stalls.failed(this.#operation, err);
      if (!isMeshError(err, "CONFLICT") && this.#runtime.link.connected)
        this.#runtime.log.warn(
          { err, schedule: key },
          "a schedule cannot be written, trying again",
        );
      const stored = await this.#store.read(key).catch(() => undefined);
      if (stored?.revision === 0) this.#known.delete(key);
      else if (stored) this.#learn(stored);
      return false;
    });
    if (moved) this.#taken.delete(key);
    else setTimeout(() => this.#taken.delete(key), REST_MS).unref();
  }

  /** Advances a schedule past one firing time. Returns false if the schedule cannot advance now. */
  async #fire(key: string): Promise<boolean> {
    for (;;) {
      const stored = this.#known.get(key);
      if (!stored?.record || !isDue(stored.record, this.#now)) return true;
      const { name, about: person } = stored.record;
      const next = await step(stored.record, this.#now, this.#work, (due, cause) => {
        const about = `schedule ${name} at ${new Date(due).toISOString()}`;
        const error = person ? withoutWords(cause) : cause;
        return this.#letters.store({
          key: String(due),
          name,
          about,
          ref: { key, due },
          error,
          attempts: 1,
        });
      });
      if (next === stored.record) return false;
      const replaced = await this.#store.replace(stored, next);
      this.#runtime.stalls.succeeded(this.#operation);
      this.#learn(replaced);
      this.#report(stored.record, next);
      if (next.owed === undefined) return true;
      if (next.owed === stored.record.owed) return false;
    }
  }

  #report(before: ScheduleRecord, { name: schedule, error, history }: ScheduleRecord): void {
    const { log, metrics } = this.#runtime;
    if (error && error !== before.error)
      log.error({ schedule }, `schedule ${schedule} cannot fire: ${error}`);
    for (const { outcome, due } of history.filter((one) => !before.history.includes(one))) {
      metrics.firings.with({ agent: this.#agent, outcome }).value++;
      if (outcome === "missed")
        log.warn(
          { schedule },
          `schedule ${schedule} has missed times since ${new Date(due).toISOString()}`,
        );
    }
  }
}
