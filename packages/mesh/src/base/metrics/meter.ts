import type { Registry } from "prom-client";
import {
  fastCounter,
  fastGauge,
  ScrapedHistogram,
  type CellFamily,
  type HistogramFamily,
} from "./histogram.ts";

/** Creates metrics for packages built on the mesh, served at /metrics with the mesh's own. Label sets must be bounded. */
export interface Meter {
  /** Returns a counter with one value per label set. The same name returns the same metric. */
  counter(name: string, help: string, labels: readonly string[]): CellFamily;
  gauge(name: string, help: string, labels: readonly string[]): CellFamily;
  /** @param buckets the upper bounds of the buckets, in ascending order */
  histogram(
    name: string,
    help: string,
    labels: readonly string[],
    buckets: readonly number[],
  ): HistogramFamily;
}

/** Returns a meter that registers each metric name only once. */
export function createMeter(registry: Registry): Meter {
  const made = new Map<string, unknown>();
  const once = <T>(name: string, make: () => T): T => made.getOrInsertComputed(name, make) as T;
  return {
    counter: (name, help, labels) =>
      once(name, () => fastCounter(registry, name, help, [...labels])),
    gauge: (name, help, labels) => once(name, () => fastGauge(registry, name, help, [...labels])),
    histogram: (name, help, labels, buckets) =>
      once(
        name,
        () => new ScrapedHistogram(registry, name, help, [...labels], [...buckets]).family,
      ),
  };
}
