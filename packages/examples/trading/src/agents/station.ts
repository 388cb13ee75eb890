import type { Mesh } from "@plexus/mesh";
import { Phase, type SeatStatus, type Trouble } from "../contracts/desk-topics.ts";
import { Latency } from "../base/latency.ts";
import { nowMicros } from "../base/micros.ts";
import type { Role } from "../contracts/run-plan.ts";
import type { Replica } from "../base/shard.ts";

/** Identifies a process of the application by role and replica index. */
export interface Seat extends Replica {
  readonly role: Role;
}

/** A counter that the hot path increments without looking it up. */
export interface Counter {
  value: number;
}

export interface StationOptions {
  /** The last status published by the previous process with this role and index. */
  readonly before: SeatStatus | undefined;
  /** Publishes the status immediately, because the phase has changed. */
  readonly announce: () => void;
  /** Called on a fatal error. The supervisor then replaces this process. */
  readonly failed: (error: unknown) => void;
}

/**
 * The bookkeeping that every role needs: counters, latency histograms per hop, and the status report.
 *
 * A restarted process replays the run from the start, so its counters reach the same totals again. Until then the status reports the
 * previous process's totals. Figures that a replay does not restore (tallies and latencies) continue from that process's last status.
 */
export class Station {
  readonly mesh: Mesh;
  readonly seat: Seat;
  readonly duplicates: Counter = { value: 0 };
  readonly missing: Counter = { value: 0 };
  /** The number of orders or commands in flight. */
  readonly inflight: Counter = { value: 0 };
  /** The number of events handled and timed per subject, including those of earlier processes. */
  readonly handled: Map<string, number>;
  /** The fault that the desk has injected into this process, if any. */
  trouble: Trouble | undefined;
  /** When this process last decided something, µs since the epoch. */
  lastAt: number;
  /** Set during shutdown. The process stops publishing, submitting and reporting, and its successor does the remaining work. */
  isLeaving = false;
  /** Whether other processes may do this seat's work too. The plan says so. */
  hasStandbys = false;
  /** Each resolves when this process has caught up with one of its inputs. */
  readonly replays: Promise<void>[] = [];
  readonly #before: SeatStatus | undefined;
  readonly #sent = new Map<string, Counter>();
  readonly #received = new Map<string, Counter>();
  readonly #counts = new Map<string, Counter>();
  readonly #latencies = new Map<string, Latency>();
  readonly #options: StationOptions;
  #phase: Phase = "up";
  #failed = false;

  constructor(mesh: Mesh, seat: Seat, options: StationOptions) {
    const { before } = options;
    this.mesh = mesh;
    this.seat = seat;
    this.handled = new Map(Object.entries(before?.handled ?? {}));
    this.lastAt = before?.lastAt ?? 0;
    this.#before = before;
    this.#options = options;
    for (const [hop, counts] of Object.entries(before?.latency ?? {})) {
      this.latency(hop).add(counts);
    }
  }

  sent(hop: string): Counter {
    return counter(this.#sent, hop);
  }

  received(hop: string): Counter {
    return counter(this.#received, hop);
  }

  count(name: string): Counter {
    return counter(this.#counts, name);
  }

  /** Returns a counter that continues from the last published status. It is for commands and tasks, which a replay does not recount. */
  tally(hop: string): Counter {
    return counter(this.#received, hop, this.#before?.received[hop]);
  }

  /** Like {@link tally}, for what is not a received message. */
  continuedCount(name: string): Counter {
    return counter(this.#counts, name, this.#before?.counts[name]);
  }

  latency(hop: string): Latency {
    return this.#latencies.getOrInsertComputed(hop, () => new Latency());
  }

  /** Advances to `phase`. Moving back to an earlier phase is ignored. */
  enter(phase: Phase): void {
    if (this.isLeaving) return;
    if (Phase.options.indexOf(phase) <= Phase.options.indexOf(this.#phase)) return;
    this.#phase = phase;
    this.#options.announce();
  }

  /** Reports a fatal error, at most once. */
  fail(error: unknown): void {
    if (this.#failed || this.isLeaving) return;
    this.#failed = true;
    this.#options.failed(error);
  }

  get name(): string {
    return seatName(this.seat);
  }

  status(): SeatStatus {
    const { user, system } = process.cpuUsage();
    const before = this.#before;
    // A model may answer a question that it failed before the restart, so a finished replay overrides the earlier counts.
    const isRecounted =
      this.#phase === "done" && ["sentiment", "commentary"].includes(this.seat.role);
    return {
      seat: this.name,
      role: this.seat.role,
      pid: process.pid,
      life: (before?.life ?? 0) + 1,
      phase: this.#phase,
      sent: totals(this.#sent, before?.sent),
      received: totals(this.#received, before?.received),
      duplicates: Math.max(this.duplicates.value, before?.duplicates ?? 0),
      missing: Math.max(this.missing.value, before?.missing ?? 0),
      counts: totals(this.#counts, isRecounted ? {} : before?.counts),
      latency: Object.fromEntries(
        [...this.#latencies].map(([hop, latency]) => [hop, latency.counts()]),
      ),
      handled: Object.fromEntries(this.handled),
      inflight: this.inflight.value,
      lastAt: this.lastAt,
      cpuMs: (before?.cpuMs ?? 0) + (user + system) / 1_000,
    };
  }
}

/** Returns a process's name in the mesh and in reports, such as `technical-0`. */
export function seatName({ role, index }: { role: Role; index: number }): string {
  return `${role}-${index}`;
}

/** Returns the time elapsed since a timestamp, in µs. */
export function since(stampUs: number): number {
  return nowMicros() - stampUs;
}

function counter(counters: Map<string, Counter>, name: string, first = 0): Counter {
  return counters.getOrInsertComputed(name, () => ({ value: first }));
}

function totals(
  counters: Map<string, Counter>,
  before: Readonly<Record<string, number>> = {},
): Record<string, number> {
  const all = { ...before };
  for (const [name, { value }] of counters) all[name] = Math.max(value, before[name] ?? 0);
  return all;
}
