import { Registry, type OpenMetricsContentType } from "prom-client";
import { ScrapedHistogram } from "../base/metrics/histogram.ts";

/** True once a sampled trace has left an exemplar, which only OpenMetrics can carry. */
export function hasExemplars(registry: Registry): boolean {
  const all: unknown[] = registry.getMetricsAsArray();
  return all.some(
    (one) => one instanceof ScrapedHistogram && one.family.cells.some(({ cell }) => cell.exemplars),
  );
}

/** Renders the registries as OpenMetrics. prom-client's own renderer would rename the counters for all later scrapes. */
export async function openMetrics(...registries: Registry[]): Promise<string> {
  const histograms = new Registry<OpenMetricsContentType>();
  histograms.setContentType(Registry.OPENMETRICS_CONTENT_TYPE);
  let text = "";
  for (const registry of registries) {
    for (const { name, type } of registry.getMetricsAsArray()) {
      const metric: unknown = registry.getSingleMetric(name);
      if (metric instanceof ScrapedHistogram) metric.registerIn(histograms);
      else {
        const lines = `${await registry.getSingleMetricAsString(name)}\n`;
        text +=
          String(type) === "counter" ? lines.replaceAll(/^(# \w+ \S+)_total /gm, "$1 ") : lines;
      }
    }
  }
  return text + (await histograms.metrics());
}
