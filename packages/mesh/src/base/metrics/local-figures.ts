import type { Envelope } from "@plexus/core";
import type { Activity, ActivityReport } from "./activity.ts";
import { nowMs } from "../clock.ts";
import { TopicTraffic, type TopicCount } from "./topic-traffic.ts";
import { SLOTS, SLOT_MS, type FigurePeriod } from "./tally.ts";

/** The current load of an instance: calls, tasks and commands together. */
export type Busy = readonly [running: number, queued: number];

/** The payload of a `describe` request for statistics. A host without Plexus sends its usual description. */
export interface FiguresQuestion {
  readonly figures: FigurePeriod;
  /** The instances to report on. All must belong to the connection that receives the request. */
  readonly instances: readonly string[];
  /** Whether to include each instance's last hour, minute by minute. */
  readonly minutes?: boolean;
}

export interface FiguresAnswer {
  /** The id of the answering instance. */
  readonly instance: string;
  readonly cpu: number;
  readonly memoryBytes: number;
  /** One entry per requested instance, in the same order. Null for an instance that has left. */
  readonly figures: readonly (readonly [Busy, ActivityReport] | null)[];
  /** Event counts of the whole connection. Absent for a host without Plexus. */
  readonly events?: { readonly seconds: number; readonly topics: readonly TopicCount[] };
}

interface Counted {
  readonly activity: Activity;
  readonly busy: Busy;
}

/** The most instances of one connection that a single answer reports on. */
export const MAX_ASKED = 20;

function mark(): { atMs: number; cpuMs: number } {
  const { user, system } = process.cpuUsage();
  return { atMs: nowMs(), cpuMs: (user + system) / 1_000 };
}

/** Collects statistics of the instances that one connection hosts. Runs a timer only while the connection hosts an instance. */
export class LocalFigures {
  readonly topics = new TopicTraffic();
  readonly #hosts = new Map<string, Counted>();
  #first = { atMs: 0, cpuMs: 0 };
  /** The clock and CPU time, sampled at the start of each recent 10 s counting interval. */
  #marks = [this.#first];
  #timer: NodeJS.Timeout | undefined;

  add(instance: string, host: Counted): void {
    if (this.#hosts.size === 0) {
      this.topics.clear(); // the event counts are stale, because no timer has aged them out while nothing was hosted
      this.#marks = [(this.#first = mark())];
      this.#timer = setInterval(() => this.#turn(), SLOT_MS).unref();
    }
    this.#hosts.set(instance, host);
  }

  remove(instance: string): void {
    this.#hosts.delete(instance);
    if (this.#hosts.size === 0) clearInterval(this.#timer);
  }

  /** Answers a `describe` request for statistics. Returns undefined for an ordinary `describe`. */
  answer(instance: string, describe: Envelope): FiguresAnswer | undefined {
    if (describe.payloadBytes === 0) return undefined;
    const {
      figures: period,
      instances,
      minutes,
    } = (describe.value ?? {}) as Partial<FiguresQuestion>;
    if (period === undefined || !Array.isArray(instances)) return undefined;
    const [since, now] = [period === "lifetime" ? this.#first : this.#marks[0]!, mark()];
    return {
      instance,
      cpu: (now.cpuMs - since.cpuMs) / (now.atMs - since.atMs),
      memoryBytes: process.memoryUsage.rss(),
      figures: instances.slice(0, MAX_ASKED).map((id: string) => {
        const host = this.#hosts.get(id);
        if (host === undefined) return null;
        const report = host.activity.report(period, since.atMs);
        return [host.busy, minutes ? { ...report, minutes: host.activity.minutes() } : report];
      }),
      events: { seconds: (now.atMs - since.atMs) / 1_000, topics: this.topics.report(period) },
    };
  }

  #turn(): void {
    this.#marks = [...this.#marks.slice(-SLOTS), mark()];
    for (const { activity } of this.#hosts.values()) activity.turn();
    this.topics.turn();
  }
}
