import { type ClosingReport, closingReport } from "../books/closing-report.ts";
import { type Dataset, loadDataset } from "../market/dataset.ts";
import { type Decision, type Order, toOrder } from "../strategies/decision.ts";
import { EventTimeJoin, type JoinedInput } from "../analysis/event-time-join.ts";
import { defaultFillRules, type Fill, fill } from "../books/fill.ts";
import { createFundamental } from "../analysis/fundamental.ts";
import { barsOf } from "../market/instrument.ts";
import { type MacroMonth, macroCalendar } from "../analysis/macro.ts";
import { createPortfolio } from "../books/portfolio.ts";
import type { PortfolioReport } from "../books/report.ts";
import { createRisk, defaultRiskLimits, type RejectReason } from "../books/risk.ts";
import { createSentiment } from "../analysis/sentiment.ts";
import type { SentimentView } from "../analysis/sentiment-view.ts";
import { strategies } from "../strategies/strategies.ts";
import { createStrategy } from "../strategies/strategy.ts";
import { createTechnical } from "../analysis/technical.ts";
import { type Universe, universe } from "../market/universe.ts";

export interface SimulateOptions extends Universe {
  readonly dataset?: Dataset;
  /** Bars per symbol, as one number or by symbol. Default: all bars of a real instrument, or the index's length for a synthetic one. */
  readonly bars?: number | ((symbol: string) => number);
  /** The recorded sentiment view of each month. By default the word list scores the headlines. */
  readonly moods?: readonly SentimentView[];
  /** Returns a reason to refuse an order before the risk check, or undefined. By default no order is refused. */
  readonly refusal?: (order: Order, input: JoinedInput) => RejectReason | undefined;
}

export interface Simulation {
  readonly signals: number;
  readonly decisions: Readonly<Record<Decision["action"], number>>;
  readonly orders: readonly Order[];
  readonly rejections: readonly { readonly order: Order; readonly reason: RejectReason }[];
  readonly reduced: number;
  readonly fills: readonly Fill[];
  readonly report: PortfolioReport;
  readonly closing: ClosingReport;
}

/**
 * The whole pipeline in one process, one symbol after the other: the reference that every distributed run over the same
 * universe must equal, fill by fill, whatever its processes, shards and interleavings.
 *
 * @example simulate().closing.ledgerHash
 */
export function simulate(options: SimulateOptions = {}): Simulation {
  const { dataset = loadDataset(), bars } = options;
  const calendar = macroCalendar(dataset);
  const technical = createTechnical();
  const fundamental = createFundamental();
  const sentiment = createSentiment();
  const join = new EventTimeJoin();
  const desks = Object.values(strategies).map((spec) =>
    createStrategy(spec, defaultRiskLimits.capitalCents),
  );
  const risk = createRisk(defaultRiskLimits, defaultFillRules);
  const portfolio = createPortfolio({ capitalCents: defaultRiskLimits.capitalCents });

  const decisions = { hold: 0, buy: 0, sell: 0 };
  const orders: Order[] = [];
  const rejections: { order: Order; reason: RejectReason }[] = [];
  const fills: Fill[] = [];
  let signals = 0;
  let reduced = 0;
  let months = 0;

  /** Publishes the analysts' views of a month, before any bar that needs them. */
  function publish({ employment, stocks, headlines }: MacroMonth): void {
    const views = [...fundamental.employment(employment), ...fundamental.stocks(stocks)];
    for (const view of views) join.pushFundamental(view);
    const recorded = options.moods?.[headlines.seq];
    const known = recorded === undefined ? sentiment.update(headlines) : [recorded];
    for (const view of known) join.pushSentiment(view);
  }

  function trade(decision: Decision, input: JoinedInput): void {
    decisions[decision.action] += 1;
    const order = toOrder(decision);
    if (order === undefined) return;
    orders.push(order);
    const assessment = risk.assess(order, options.refusal?.(order, input));
    if (assessment.status === "rejected") {
      rejections.push({ order, reason: assessment.reason });
      return;
    }
    reduced += assessment.reduced ? 1 : 0;
    const executed = fill(assessment.order, defaultFillRules);
    fills.push(executed);
    portfolio.apply(executed);
  }

  for (const instrument of universe(dataset, options)) {
    const wanted = typeof bars === "function" ? bars(instrument.symbol) : bars;
    const whole = Math.min(instrument.length, dataset.index.length);
    for (const bar of barsOf(instrument, wanted ?? whole)) {
      for (; months < calendar.monthsBefore(bar.date); months += 1) publish(calendar.at(months));
      portfolio.mark(bar);
      const signal = technical.update(bar);
      if (signal === undefined) continue;
      signals += 1;
      for (const input of join.pushSignal(signal)) {
        for (const desk of desks) trade(desk.decide(input), input);
      }
    }
  }
  const report = portfolio.report();
  const closing = closingReport(report, defaultFillRules);
  return { signals, decisions, orders, rejections, reduced, fills, report, closing };
}
