import { AverageTrueRange, RelativeStrength } from "./indicators.ts";
import type { Bar, Interval } from "../market/bar.ts";
import { RollingMean } from "../base/rolling-mean.ts";
import type { TechnicalSignal } from "./technical-signal.ts";

/** The window length of each indicator, in bars. */
export interface TechnicalWindows {
  readonly fast: number;
  readonly slow: number;
  readonly rsi: number;
  readonly bands: number;
  readonly atr: number;
}

/**
 * Textbook windows, not fitted to the data: 50 and 200 days, or three and ten months (Faber 2007), for the averages;
 * Wilder's 14 and Bollinger's 20 days, shortened for monthly bars.
 */
const defaultWindows: Readonly<Record<Interval, TechnicalWindows>> = {
  daily: { fast: 50, slow: 200, rsi: 14, bands: 20, atr: 14 },
  monthly: { fast: 3, slow: 10, rsi: 6, bands: 10, atr: 6 },
};

export interface Technical {
  /** Returns the bar's signal, or `undefined` for a duplicate bar. Bars of a symbol must come in order. */
  update(bar: Bar): TechnicalSignal | undefined;
}

/** Folds the bars of any number of symbols, each independently of the others. Memory: one window set per symbol. */
export function createTechnical(windows = defaultWindows): Technical {
  const symbols = new Map<string, Indicators>();
  return {
    update(bar) {
      const indicators = symbols.getOrInsertComputed(
        bar.symbol,
        () => new Indicators(windows[bar.interval]),
      );
      if (bar.seq < indicators.nextSeq) return undefined;
      return indicators.update(bar);
    },
  };
}

class Indicators {
  nextSeq = 0;
  readonly #fast: RollingMean;
  readonly #slow: RollingMean;
  readonly #rsi: RelativeStrength;
  readonly #bands: RollingMean;
  readonly #atr: AverageTrueRange;

  constructor(windows: TechnicalWindows) {
    this.#fast = new RollingMean(windows.fast);
    this.#slow = new RollingMean(windows.slow);
    this.#rsi = new RelativeStrength(windows.rsi);
    this.#bands = new RollingMean(windows.bands);
    this.#atr = new AverageTrueRange(windows.atr);
  }

  update(bar: Bar): TechnicalSignal {
    const { symbol, interval, seq, date, closeCents } = bar;
    this.nextSeq = seq + 1;
    const middle = this.#bands.add(closeCents);
    const width = 2 * this.#bands.deviation();
    return {
      symbol,
      interval,
      seq,
      date,
      closeCents,
      smaFast: this.#fast.add(closeCents),
      smaSlow: this.#slow.add(closeCents),
      rsi: this.#rsi.add(closeCents),
      bandLower: middle === null ? null : middle - width,
      bandMiddle: middle,
      bandUpper: middle === null ? null : middle + width,
      atr: this.#atr.add(bar.highCents, bar.lowCents, closeCents),
    };
  }
}
