import { BoundedMap, type Cascade } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { ReportedCascade } from "../message-chains.ts";
import type { Runtime } from "../runtime.ts";

/** A cascade is reported each time that this many more of its events have returned to a listener. */
const RETURNS = 50;
const SHOWN_MS = 15 * 60_000; // as long as the alert fires
const MAX_COUNTED = 10_000;
const MAX_REPORTED = 100;

/**
 * Counts, for each cascade, the events that a listener has itself led to. One dispatcher reads all
 * events of a listener, so the counts can stay in memory. Its successor begins at zero.
 */
export class CascadeWatch {
  readonly #runtime: Runtime;
  readonly #label: (loop: readonly string[]) => string;
  readonly #returns = new BoundedMap<string, number>(MAX_COUNTED);
  readonly #reported = new BoundedMap<string, { report: ReportedCascade; atMs: number }>(
    MAX_REPORTED,
  );

  /** @param label names a loop in the metrics */
  constructor(runtime: Runtime, label: (loop: readonly string[]) => string) {
    this.#runtime = runtime;
    this.#label = label;
  }

  arrived(listener: string, cascade: Cascade | undefined): void {
    const { halts, metrics, log } = this.#runtime;
    if (!cascade?.way.includes(listener) || halts.stops.has(cascade.id)) return;
    const { id, way } = cascade;
    const key = `${listener} ${id}`;
    const returns = (this.#returns.get(key) ?? 0) + 1;
    this.#returns.set(key, returns);
    if (returns % RETURNS !== 0) return;
    const names = way.slice(way.indexOf(listener));
    const loop = [...names, listener].join(" → ");
    const event = id.slice(0, id.lastIndexOf("@"));
    this.#reported.set(key, { report: { id, event, loop, returns }, atMs: nowMs() });
    metrics.work.cascade(this.#label(names), event);
    if (!Number.isInteger(Math.log2(returns / RETURNS))) return; // log only when it has doubled
    const text = `event ${event} has caused a cascade: ${returns} events have come round the loop ${loop}. Stop it with plexus task cancel --cascade '${id}', or bound it with budget in on`;
    log.warn({ cascade: id, event, loop, returns }, text);
  }

  isReported(listener: string, id: string): boolean {
    return this.#reported.has(`${listener} ${id}`);
  }

  reported(agent: string): ReportedCascade[] {
    return [...this.#reported]
      .filter(([key, { atMs }]) => key.startsWith(`${agent}.`) && nowMs() - atMs < SHOWN_MS)
      .map(([, { report }]) => report)
      .filter(({ id }) => !this.#runtime.halts.stops.has(id));
  }
}
