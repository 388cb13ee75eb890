// Market data
export { Bar, Interval } from "./market/bar.ts";
export { addMonths, monthOf } from "./base/calendar.ts";
export { type Dataset, loadDataset } from "./market/dataset.ts";
export { Headline, sampleHeadlines } from "./market/headlines-sample.ts";
export { barsOf, type Instrument, realInstruments } from "./market/instrument.ts";
export {
  EmploymentRelease,
  HeadlineDigest,
  type MacroCalendar,
  macroCalendar,
  type MacroMonth,
  StockCloses,
} from "./analysis/macro.ts";
export { syntheticSymbols } from "./market/synthetic.ts";

// Analysis
export { createFundamental, type Fundamental } from "./analysis/fundamental.ts";
export { FundamentalView } from "./analysis/fundamental-view.ts";
export {
  createSentiment,
  lexiconReading,
  lexiconScore,
  type Reading,
  type Sentiment,
} from "./analysis/sentiment.ts";
export { SentimentView } from "./analysis/sentiment-view.ts";
export {
  createTechnical,
  defaultWindows,
  type Technical,
  type TechnicalWindows,
} from "./analysis/technical.ts";
export { TechnicalSignal } from "./analysis/technical-signal.ts";

export { Note } from "./analysis/commentary.ts";

// Strategy
export { bookKey, Decision, Order, StrategyName, toOrder } from "./strategies/decision.ts";
export {
  EventTimeJoin,
  type EventTimeJoinOptions,
  type EventTimeJoinStats,
  type JoinedInput,
} from "./analysis/event-time-join.ts";
export { strategies } from "./strategies/strategies.ts";
export { createStrategy, type Strategy, type StrategySpec } from "./strategies/strategy.ts";

// Execution
export { ApprovedOrder, defaultFillRules, Fill, fill, type FillRules } from "./books/fill.ts";
export { InOrder } from "./base/in-order.ts";
export { createPortfolio, type Portfolio, type PortfolioOptions } from "./books/portfolio.ts";
export {
  Assessment,
  createRisk,
  defaultRiskLimits,
  RejectReason,
  type RiskLimits,
} from "./books/risk.ts";

// Large orders
export {
  Analyst,
  Approval,
  ApprovalRequest,
  isVotedDown,
  LargeOrders,
  Opinion,
  opinionOf,
  Review,
  reviewOf,
} from "./books/large-order.ts";
export {
  type Endings,
  type LargeOrder,
  largeOrderGraph,
  seeThrough,
} from "./contracts/large-order-graph.ts";

// Reporting
export { buyAndHold } from "./books/buy-and-hold.ts";
export { type ClosingReport, closingReport, type Summary } from "./books/closing-report.ts";
export type { Mark } from "./books/equity-curve.ts";
export { TradingError, type TradingErrorCode } from "./base/errors.ts";
export { ledgerHash } from "./books/ledger.ts";
export { BookReport, PortfolioReport, SymbolReport } from "./books/report.ts";
export { simulate, type SimulateOptions, type Simulation } from "./desk/simulate.ts";
export { uniform } from "./base/random.ts";
export { type Universe, universe } from "./market/universe.ts";

// The distributed application
export { measureScaling, type Scaling } from "./agents/adviser.ts";
export {
  agents as tradingAgents,
  OrderAnswer,
  entities as tradingEntities,
} from "./contracts/contracts.ts";
export { namesModel } from "./agents/models.ts";
export type { Recorded } from "./agents/recorded.ts";
export {
  ApprovalRequests,
  Approvals,
  Phase,
  SeatStatus,
  type Trouble,
} from "./contracts/desk-topics.ts";
export { Desk, type DeskPatience, type Progress } from "./desk/desk.ts";
export { barsBefore, type FeedSchedule, feedSchedule, type Slot } from "./market/feed-schedule.ts";
export { Latency, type LatencySummary } from "./base/latency.ts";
export { type Figures, type Flow, hopNames, IN_TIME_MS, type Outcome } from "./desk/outcome.ts";
export { MAX_REPLICAS, planRun, Role, RunPlan } from "./contracts/run-plan.ts";
export { matchesCalmRun } from "./desk/calm-run.ts";
export { planSession } from "./desk/session.ts";
export { takeSeat } from "./agents/seat.ts";
export { roles } from "./contracts/roles.ts";
