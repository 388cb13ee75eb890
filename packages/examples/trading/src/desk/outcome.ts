import { type ClosingReport, closingReport } from "../books/closing-report.ts";
import { strategyRoles } from "../contracts/contracts.ts";
import type { SeatStatus } from "../contracts/desk-topics.ts";
import { type LatencySummary, mergeLatencies } from "../base/latency.ts";
import type { PortfolioReport } from "../books/report.ts";
import type { Note } from "../analysis/commentary.ts";
import type { Role, RunPlan } from "../contracts/run-plan.ts";
import type { SentimentView } from "../analysis/sentiment-view.ts";
import type { StoredRun } from "./stored-run.ts";
import { sum } from "../base/sum.ts";

/** The message count between two layers, as counted by the senders and by the receivers or the store. */
export interface Flow {
  readonly from: string;
  readonly to: string;
  readonly what: string;
  /** The number of messages sent, times the number of receivers that each get a copy. */
  readonly expected: number;
  readonly received: number;
}

/** The figures of a run so far or at its end, summed over all processes. */
export interface Figures {
  readonly bars: number;
  readonly signals: number;
  readonly decisions: Readonly<Record<"hold" | "buy" | "sell", number>>;
  readonly orders: number;
  /** Orders whose recorded answer is a fill. */
  readonly fills: number;
  readonly rejected: number;
  readonly rejections: Readonly<Record<string, number>>;
  /** Orders approved for fewer shares than they asked for. */
  readonly reduced: number;
  /** Months with headlines, counted by scorer. `written` counts the quarterly notes by author. */
  readonly read: Readonly<Record<SentimentView["mode"], number>>;
  readonly written: Readonly<Record<Note["mode"], number>>;
  /** The number of scores and notes for which the model failed and the fallback was used. */
  readonly degraded: number;
  /** The number of order executions started. Exceeds `orders` if a process was killed while executing an order. */
  readonly executions: number;
  readonly duplicates: number;
  readonly flows: readonly Flow[];
  /** Latency statistics for each stage of the pipeline. See `hopNames`. */
  readonly latency: Readonly<Record<string, LatencySummary>>;
  /** The share of decisions that were made within `IN_TIME_MS`. */
  readonly inTime: number;
}

/** A decision that takes longer comes too late for its bar. */
export const IN_TIME_MS = 5_000;

/** The display name of each pipeline stage whose latency is measured, in order. */
export const hopNames = {
  late: "publisher's delay",
  bars: "market data → technical",
  months: "macro → fundamental, sentiment",
  views: "fundamental, sentiment → strategy",
  signals: "technical → strategy",
  orders: "strategy → order",
  assessed: "order → risk → order",
  fills: "order → portfolio → order",
  answers: "order → recorded answer",
  decision: "bar due → decision",
  booked: "bar due → fill booked",
} as const;

/** A run that has ended. */
export interface Outcome extends Figures {
  readonly plan: RunPlan;
  /** Whether the run was stopped early on request. */
  readonly stopped: boolean;
  readonly report: PortfolioReport;
  readonly closing: ClosingReport;
  /** The sentiment views of the run, in order. `notes` holds the commentary. */
  readonly moods: StoredRun["moods"];
  readonly notes: StoredRun["notes"];
  /** Messages that were sent and never processed; must be 0. */
  readonly lost: number;
  /** From the moment the first bar was due until the last decision. */
  readonly seconds: number;
  readonly signalsPerSecond: number;
  readonly processes: number;
  /** Why the run is incomplete, if it is. */
  readonly error?: { readonly code: string; readonly message: string };
}

export function figures(seats: readonly SeatStatus[], plan: RunPlan): Figures {
  const counted = new Map<string, number>();
  for (const { counts } of seats) {
    for (const [name, value] of Object.entries(counts)) {
      counted.set(name, (counted.get(name) ?? 0) + value);
    }
  }
  const count = (name: string): number => counted.get(name) ?? 0;
  const rejections = Object.fromEntries(
    [...counted]
      .filter(([name]) => name.startsWith(REJECTED))
      .map(([name, value]) => [name.slice(REJECTED.length), value] as const)
      .toSorted(([, a], [, b]) => b - a),
  );
  const totals = {
    bars: messages(seats, ["index", "stocks"], "sent", "bars"),
    signals: messages(seats, ["technical"], "sent", "signals"),
    decisions: { hold: count("hold"), buy: count("buy"), sell: count("sell") },
    orders: messages(seats, strategyRoles, "sent", "orders"),
    fills: count("filled"),
    rejected: sum(Object.values(rejections), (value) => value),
    rejections,
    reduced: count("reduced"),
    read: { model: count("read:model"), lexicon: count("read:lexicon") },
    written: { model: count("written:model"), template: count("written:template") },
    degraded: count("degraded"),
    executions: messages(seats, ["order"], "received", "orders"),
    duplicates: sum(seats, ({ duplicates }) => duplicates),
  };
  return {
    ...totals,
    flows: flowsOf(seats, plan, totals),
    latency: Object.fromEntries(
      Object.keys(hopNames).map((hop) => [
        hop,
        mergeLatencies(seats.map(({ latency }) => latency[hop])).summary(),
      ]),
    ),
    inTime: mergeLatencies(seats.map(({ latency }) => latency["decision"])).within(IN_TIME_MS),
  };
}

/** Builds the outcome of a finished run, with its books. Losses and duplicates are also checked against the stored data. */
export function outcome(
  seats: readonly SeatStatus[],
  run: Pick<Outcome, "plan" | "stopped"> & {
    readonly stored: StoredRun;
    readonly startAtUs: number;
    readonly error?: Outcome["error"] | undefined;
  },
): Outcome {
  const { plan, stopped, stored, startAtUs, error } = run;
  const { report } = stored;
  const told = figures(seats, plan);
  const totals = {
    ...told,
    fills: stored.fills,
    duplicates: told.duplicates + stored.duplicates + stored.surplusFills + report.duplicates,
    flows: [
      ...told.flows,
      flow("market data", "store", "bars", told.bars, stored.bars),
      flow("order", "ledger", "fills", told.fills, stored.fills),
    ],
  };
  const lastAt = seats.reduce((latest, seat) => Math.max(latest, seat.lastAt), startAtUs);
  const seconds = (lastAt - startAtUs) / 1e6;
  const skipped = sum(seats, (seat) => seat.missing);
  const missing = sum(totals.flows, ({ expected, received }) => Math.max(0, expected - received));
  return {
    ...totals,
    plan,
    stopped,
    report,
    closing: closingReport(report),
    moods: stored.moods,
    notes: stored.notes,
    lost: missing + stored.missing + report.held + skipped,
    seconds,
    signalsPerSecond: seconds === 0 ? 0 : totals.signals / seconds,
    processes: seats.length,
    ...(error === undefined ? {} : { error }),
  };
}

const REJECTED = "rejected:";

function flowsOf(
  seats: readonly SeatStatus[],
  { replicas }: RunPlan,
  totals: Omit<Figures, "flows" | "latency" | "inTime">,
): Flow[] {
  const { bars, signals, orders, fills, rejected } = totals;
  const sent = (roles: readonly Role[], hop: string) => messages(seats, roles, "sent", hop);
  const received = (roles: readonly Role[], hop: string) => messages(seats, roles, "received", hop);
  const months = sent(["macro"], "months");
  const views = sent(["fundamental", "sentiment"], "views");
  const decisions = sum(Object.values(totals.decisions), (value) => value);
  const strategyReplicas = sum(strategyRoles, (role) => replicas[role]);
  return [
    flow("market data", "technical", "bars", bars, received(["technical"], "bars")),
    flow(
      "macro",
      "analysts",
      "months",
      months * (replicas.fundamental + replicas.sentiment),
      received(["fundamental", "sentiment"], "months"),
    ),
    flow(
      "analysts",
      "strategies",
      "views",
      views * strategyReplicas,
      received(strategyRoles, "views"),
    ),
    flow(
      "analysts",
      "commentary",
      "views",
      views * replicas.commentary,
      received(["commentary"], "views"),
    ),
    flow("technical", "strategies", "signals", signals * 3, received(strategyRoles, "signals")),
    flow("strategies", "strategies", "decisions", received(strategyRoles, "signals"), decisions),
    flow("strategies", "order", "orders", orders, fills + rejected),
  ];
}

function flow(from: string, to: string, what: string, expected: number, received: number): Flow {
  return { from, to, what, expected, received };
}

function messages(
  seats: readonly SeatStatus[],
  roles: readonly Role[],
  direction: "sent" | "received",
  hop: string,
): number {
  return sum(seats, (seat) => (roles.includes(seat.role) ? (seat[direction][hop] ?? 0) : 0));
}
