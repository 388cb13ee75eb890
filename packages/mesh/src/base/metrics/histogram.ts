import {
  Counter,
  Gauge,
  Histogram,
  type Metric,
  type Registry,
  type RegistryContentType,
} from "prom-client";

type Labels = Record<string, string>;

/** One time series of a counter or gauge: a plain number on the hot path, exported when scraped. */
export interface Cell {
  value: number;
}

/** One time series of a histogram. */
export class HistogramCell {
  readonly bounds: readonly number[];
  readonly counts: Float64Array;
  sum = 0;
  count = 0;
  /** The last sampled trace in each bucket. */
  exemplars: object[] | undefined;

  constructor(bounds: readonly number[]) {
    this.bounds = bounds;
    this.counts = new Float64Array(bounds.length + 1);
  }

  observe(value: number): void {
    const { bounds } = this;
    let i = 0;
    while (i < bounds.length && value > bounds[i]!) i++;
    this.counts[i]!++;
    this.sum += value;
    this.count++;
  }

  /** Stores a trace id as the exemplar of the value's bucket. @param timestamp seconds since the epoch */
  example(value: number, trace: string, timestamp: number): void {
    const { bounds } = this;
    let bucket = 0;
    while (bucket < bounds.length && value > bounds[bucket]!) bucket++;
    (this.exemplars ??= [])[bucket] = { labelSet: { trace_id: trace }, value, timestamp };
  }
}

/** The cells of one metric, by label values. Labels must have a bounded set of values, so never use ids. */
class Family<C> {
  readonly cells: { labels: Labels; cell: C }[] = [];
  readonly #byKey = new Map<string, C>();
  readonly #make: () => C;

  constructor(make: () => C) {
    this.#make = make;
  }

  /** Returns the cell for these labels. On hot paths, look the cell up once and keep it. */
  with(labels: Labels): C {
    const key = Object.values(labels).join("\u0000");
    let cell = this.#byKey.get(key);
    if (cell === undefined) {
      cell = this.#make();
      this.#byKey.set(key, cell);
      this.cells.push({ labels, cell });
    }
    return cell;
  }
}

export type CellFamily = Family<Cell>;
export type HistogramFamily = Family<HistogramCell>;

/**
 * Creates a counter whose increment is a plain addition. prom-client's `inc` with labels costs 20 times as much, so the cells are copied to
 * prom-client only when the registry is scraped.
 */
export function fastCounter(
  registry: Registry,
  name: string,
  help: string,
  labels: string[],
): CellFamily {
  const family = new Family<Cell>(() => ({ value: 0 }));
  const counter: Counter = new Counter({
    name,
    help,
    labelNames: labels,
    registers: [registry],
    collect() {
      counter.reset();
      for (const { labels: own, cell } of family.cells) counter.inc(own, cell.value);
    },
  });
  return family;
}

/** Creates a gauge that works like {@link fastCounter}. `refresh` runs before each scrape. */
export function fastGauge(
  registry: Registry,
  name: string,
  help: string,
  labels: string[],
  refresh?: () => void,
): CellFamily {
  const family = new Family<Cell>(() => ({ value: 0 }));
  const gauge: Gauge = new Gauge({
    name,
    help,
    labelNames: labels,
    registers: [registry],
    collect() {
      refresh?.();
      for (const { labels: own, cell } of family.cells) gauge.set(own, cell.value);
    },
  });
  return family;
}

/**
 * A histogram whose values are read from cells when the registry asks for them. With prom-client's own `Histogram`, which builds a
 * key of the labels for each observation, a call takes a fifth more CPU time (docs/internals/speed.md).
 */
export class ScrapedHistogram {
  readonly type = "histogram";
  readonly aggregator = "sum";
  readonly name: string;
  readonly help: string;
  readonly labelNames: readonly string[];
  readonly family: HistogramFamily;

  constructor(registry: Registry, name: string, help: string, labels: string[], buckets: number[]) {
    // Used only for validation: the constructor throws for names and labels that Prometheus does not allow.
    void new Histogram({ name, help, labelNames: labels, buckets, registers: [] });
    this.name = name;
    this.help = help;
    this.labelNames = labels;
    this.family = new Family(() => new HistogramCell(buckets));
    this.registerIn(registry);
  }

  /** The cast is safe: a registry uses only a metric's name, `get` and `reset`, although its types demand a prom-client class. */
  registerIn(registry: Registry<RegistryContentType>): void {
    registry.registerMetric(this as unknown as Metric);
  }

  /** Returns the same shape as prom-client's `Histogram.get`. */
  async get(): Promise<object> {
    const { name, help, type, aggregator } = this;
    const values = this.family.cells.flatMap(({ labels, cell }) => {
      let cumulative = 0;
      const buckets = [...cell.bounds, "+Inf"].map((le, i) => ({
        metricName: `${name}_bucket`,
        labels: { le: String(le), ...labels },
        value: (cumulative += cell.counts[i]!),
        exemplar: cell.exemplars?.[i],
      }));
      return [
        ...buckets,
        { metricName: `${name}_sum`, labels: { ...labels }, value: cell.sum },
        { metricName: `${name}_count`, labels: { ...labels }, value: cell.count },
      ];
    });
    return { name, help, type, aggregator, values };
  }

  /** Does nothing: this histogram keeps its counts when prom-client resets the registry, as the mesh's counters do. */
  reset(): void {}
}
