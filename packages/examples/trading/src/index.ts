// Market data
export { loadDataset } from "./market/dataset.ts";

// Analysis
export { lexiconScore } from "./analysis/sentiment.ts";

export { Note } from "./analysis/commentary.ts";

// Strategy
export { bookKey, StrategyName } from "./strategies/decision.ts";

// Execution
export { Fill } from "./books/fill.ts";

// Large orders
export { Analyst, isVotedDown, LargeOrders, opinionOf, reviewOf } from "./books/large-order.ts";

// Reporting
export { ledgerHash } from "./books/ledger.ts";
export { simulate, type SimulateOptions, type Simulation } from "./desk/simulate.ts";
export { uniform } from "./base/random.ts";

// The distributed application
export { agents as tradingAgents, entities as tradingEntities } from "./contracts/contracts.ts";
export { ApprovalRequests, Approvals } from "./contracts/desk-topics.ts";
export { Desk, type Progress } from "./desk/desk.ts";
export { barsBefore, feedSchedule } from "./market/feed-schedule.ts";
export type { LatencySummary } from "./base/latency.ts";
export type { Outcome } from "./desk/outcome.ts";
export { planRun, Role, RunPlan } from "./contracts/run-plan.ts";
export { matchesCalmRun } from "./desk/calm-run.ts";
export { planSession } from "./desk/session.ts";
export { takeSeat } from "./agents/seat.ts";
export { roles } from "./contracts/roles.ts";
