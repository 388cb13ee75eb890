import { agent, entity } from "@plexus/core";
import * as z from "zod";
import { applyFill, Book, openBook } from "../books/book.ts";
import { Order, StrategyName } from "../strategies/decision.ts";
import { SeatStatus } from "./desk-topics.ts";
import { Fill } from "../books/fill.ts";
import { Review } from "../books/large-order.ts";
import {
  advance,
  Assessed,
  Assessment,
  defaultRiskLimits,
  openRiskState,
  RejectReason,
  RiskState,
} from "../books/risk.ts";
import type { Role } from "./run-plan.ts";

/** Microseconds since the epoch. */
const Micros = z.int();

const status = {
  description: "Counters and latencies of this process",
  input: z.unknown(),
  output: SeatStatus,
  idempotent: true,
} as const;

const observed = (name: Role, description: string) =>
  agent(name, { description, version: "0.1.0", capabilities: { status } });

const Filled = z.object({ status: z.literal("filled"), fill: Fill, reduced: z.boolean() });
const Rejected = z.object({ status: z.literal("rejected"), reason: RejectReason });

/** The answer to an order, recorded once. */
export const OrderAnswer = z.discriminatedUnion("status", [Filled, Rejected]);
export type OrderAnswer = z.infer<typeof OrderAnswer>;

/** Explanatory fields in an order's answer, for `plexus why`: the broker keeps the answer, but not the order. */
const story = { why: z.array(z.string()).optional(), summary: z.string().optional() };

/** An order with the times when its bar was due and when it was placed, to time every hop. */
const PlacedOrder = z.object({ order: Order, dueAt: Micros, sentAt: Micros });
export type PlacedOrder = z.infer<typeof PlacedOrder>;

const durable = {
  ackWait: "1s",
  deliveries: 100,
  retry: { attempts: 100, first: "100ms", max: "2s" },
} as const;

/** Orders are tasks with keys: however often one is submitted and run, one answer is recorded. */
export const OrderDesk = agent("order", {
  description: "Has orders judged by risk, executes them at the close and has them booked",
  version: "0.1.0",
  capabilities: {
    status,
    execute: {
      description: "Sees an order through to its answer",
      input: PlacedOrder.extend({ review: Review.optional() }),
      output: z.discriminatedUnion("status", [Filled.extend(story), Rejected.extend(story)]),
      durable,
    },
    executeBatch: {
      description: "Sees orders through, those of a book in turn, and answers by their ids",
      input: z.array(PlacedOrder),
      output: z.record(z.string(), OrderAnswer),
      durable,
    },
  },
});

/** 16 partitions are few enough for a fast takeover, and more than a role's maximum number of replicas. */
const sharded = { version: "0.1.0", partitions: 16, lease: "2s" } as const;

/** The entity that enforces the risk limits of one book (one strategy's account in one symbol), keyed by `bookKey`. */
export const Risk = entity("risk", {
  ...sharded,
  description: "Judges the orders of a book against its limits",
  state: RiskState,
  initial: openRiskState(),
  events: { assessed: Assessed },
  fold: { assessed: (state, event) => advance(state, event) },
  commands: {
    assess: { input: Order, output: Assessment },
    assessAll: {
      description: "Judges several orders of the book in turn, and stores the answers in one write",
      input: z.array(Order),
      output: z.array(Assessment),
    },
    refuse: {
      description: "Notes that an order is refused for a reason that is not the book's",
      input: z.object({ order: Order, reason: RejectReason }),
      output: Assessment,
    },
  },
});

/** One book, keyed by `bookKey`: cash, shares and profit of a strategy in a symbol. Its log is the ledger. */
export const Portfolio = entity("portfolio", {
  ...sharded,
  description: "Keeps a book: what its strategy holds in its symbol, and every fill that led there",
  state: z.object({ book: Book, fills: z.array(Fill) }),
  initial: { book: openBook(defaultRiskLimits.capitalCents), fills: [] },
  events: { booked: Fill },
  fold: {
    booked: ({ book, fills }, fill) => ({ book: applyFill(book, fill), fills: [...fills, fill] }),
  },
  commands: {
    record: {
      description: "Books a fill, once however often it is sent",
      input: Fill,
      output: z.enum(["booked", "duplicate"]),
    },
    recordAll: {
      description: "Books several fills in turn, in one write",
      input: z.array(Fill),
      output: z.void(),
    },
    fills: {
      description: "Recorded fills from a number on, a page at a time",
      input: z.object({ from: z.int().min(0) }),
      output: z.object({ fills: z.array(Fill), total: z.int().min(0) }),
    },
  },
});

export const entities = { risk: Risk, portfolio: Portfolio } as const;

/** The agents of the other roles. */
export const agents = {
  index: observed("index", "Replays daily S&P 500 bars"),
  stocks: observed("stocks", "Replays monthly stock bars"),
  macro: observed("macro", "Replays employment, month-end closes and sample headlines"),
  technical: observed("technical", "Turns bars into indicators"),
  fundamental: observed("fundamental", "Reads the economy from employment and market breadth"),
  sentiment: observed(
    "sentiment",
    "Scores headlines with a language model, or without one by a word list",
  ),
  commentary: observed("commentary", "Writes a note about every quarter, by a model or a template"),
  trend: observed("trend", "Trades moving-average crossings"),
  reversion: observed("reversion", "Buys what has fallen too far"),
  regime: observed("regime", "Allocates by trend, economy and mood"),
  order: OrderDesk,
} as const satisfies Partial<Record<Role, unknown>>;

/** The strategies are roles of the same names. */
export const strategyRoles: readonly StrategyName[] = StrategyName.options;

/** An agent that spends nearly all its time waiting, like an agent that calls a model. Used to measure scaling. */
export const Adviser = agent("adviser", {
  description: "Waits as long as a model would take",
  capabilities: { advise: { input: z.number(), output: z.number(), idempotent: true } },
});

/** Name of the graph that large orders pass. */
export const LARGE_ORDER = "large-order";

/** The topic of the analysts' decisions. */
export const ORDER_VOTES = "large-orders";
