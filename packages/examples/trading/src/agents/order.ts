import { isMeshError, MeshError } from "@plexus/core";
import {
  LARGE_ORDER,
  type OrderAnswer,
  OrderDesk,
  type PlacedOrder,
  Portfolio,
  Risk,
} from "../contracts/contracts.ts";
import { bookKey, type Order } from "../strategies/decision.ts";
import { fill } from "../books/fill.ts";
import type { Review } from "../books/large-order.ts";
import type { Assessment } from "../books/risk.ts";
import type { LargeOrder } from "../contracts/large-order-graph.ts";
import { nowMicros } from "../base/micros.ts";
import { isVotedDownOn } from "./order-vote.ts";
import type { Part } from "./part.ts";
import { since, type Station } from "./station.ts";
import { troubled } from "./trouble.ts";
import { warmUp } from "./warm-up.ts";
import { ending, proposal } from "../books/order-story.ts";

/** Maximum number of tasks in flight per process. */
const CONCURRENCY = 256;
/** The lease on a large order's run. If the owner dies, another process takes the run over after this time. */
const LEASE = "2s";
/** An order is retried after these. They occur while its book has no owner. */
const PASSING = new Set(["AGENT_LOST", "NO_AGENT", "NOT_CONNECTED", "OVERLOADED", "TIMEOUT"]);

/** Runs large orders through their review graph. */
interface LargeOrderDesk extends AsyncDisposable {
  see(large: LargeOrder, signal: AbortSignal): Promise<OrderAnswer>;
}

function answerTo(assessment: Assessment): OrderAnswer {
  if (assessment.status === "rejected") return { status: "rejected", reason: assessment.reason };
  return { status: "filled", fill: fill(assessment.order), reduced: assessment.reduced };
}

function told(order: Order, answer: OrderAnswer) {
  return { ...answer, why: proposal(order), summary: ending(answer) };
}

/**
 * Processes orders: risk check, fill and booking. Large orders also need a vote and possibly human approval. The desk is stateless, so any
 * process can serve any order and may crash at any time. Each command to Risk and Portfolio has an order's id as its idempotency key, so a retry
 * gets the recorded results.
 */
export function openOrder(station: Station): Part {
  const { mesh } = station;
  const executed = station.tally("orders");
  const hops = {
    orders: station.latency("orders"),
    assessed: station.latency("assessed"),
    booked: station.latency("fills"),
    total: station.latency("booked"),
  };
  const leaving = new AbortController();
  let large: Promise<LargeOrderDesk> | undefined;

  /**
   * Assesses a book's orders in one command. A retried batch has the same orders, so the first
   * one's id is the command's.
   */
  async function assess(key: string, orders: Order[], signal: AbortSignal): Promise<Assessment[]> {
    const [first, risk, started] = [orders[0]!, mesh.get(Risk, key), nowMicros()];
    const options = { id: first.id, signal };
    const assessments =
      orders.length === 1
        ? [await risk.assess(first, options)]
        : await risk.assessAll(orders, options);
    hops.assessed.observe(since(started), orders.length);
    return assessments;
  }

  /** Books the fills among a book's answers in one command, like {@link assess}. */
  async function book(key: string, answers: OrderAnswer[], signal: AbortSignal): Promise<void> {
    const fills = answers.flatMap((answer) => (answer.status === "filled" ? [answer.fill] : []));
    const [first, portfolio, started] = [fills[0], mesh.get(Portfolio, key), nowMicros()];
    if (first === undefined) return;
    const options = { id: first.orderId, signal };
    if (fills.length === 1) await portfolio.record(first, options);
    else await portfolio.recordAll(fills, options);
    hops.booked.observe(since(started), fills.length);
  }

  async function execute(order: Order, signal: AbortSignal): Promise<OrderAnswer> {
    const answers = (await assess(bookKey(order), [order], signal)).map(answerTo);
    await book(bookKey(order), answers, signal);
    return answers[0]!;
  }

  /** Books the fills when all books are assessed, so that a partition's commands share messages. */
  async function executeBatch(batch: PlacedOrder[], signal: AbortSignal) {
    const books = Map.groupBy(batch, ({ order }) => bookKey(order));
    const assessed = await Promise.all(
      Array.from(books, async ([key, placed]) => {
        const orders = placed.map(({ order }) => order);
        return { key, placed, answers: (await assess(key, orders, signal)).map(answerTo) };
      }),
    );
    const byId: Record<string, OrderAnswer> = {};
    await Promise.all(
      assessed.map(async ({ key, placed, answers }) => {
        await book(key, answers, signal);
        for (const [at, one] of placed.entries()) byId[one.order.id] = timed(one, answers[at]!);
      }),
    );
    return byId;
  }

  function timed({ dueAt }: PlacedOrder, answer: OrderAnswer): OrderAnswer {
    if (answer.status === "filled") hops.total.observe(since(dueAt));
    return answer;
  }

  /** Loads the large-order workflow on demand, because a run may have no large orders. */
  async function openLarge(): Promise<LargeOrderDesk> {
    const { hostGraph, remoteGraph } = await import("@plexus/workflow");
    const { largeOrderGraph, seeThrough } = await import("../contracts/large-order-graph.ts");
    const { ApprovalDesk } = await import("./approvals.ts");
    const approvals = new ApprovalDesk(station);
    const graph = largeOrderGraph({
      execute,
      votedDown: (order, opinions, signal) => isVotedDownOn(mesh, order, opinions, signal),
      async refuse(order, reason, signal) {
        const { id } = order;
        const answer = await mesh
          .get(Risk, bookKey(order))
          .refuse({ order, reason }, { id, signal });
        return {
          status: "rejected",
          reason: answer.status === "rejected" ? answer.reason : reason,
        };
      },
    });
    const hosted = await hostGraph(mesh, graph, { lease: LEASE });
    const runs = remoteGraph(mesh, graph);
    return {
      see: (order, signal) =>
        seeThrough(runs, order, (request, moot) =>
          approvals.ask(request, AbortSignal.any([signal, moot, leaving.signal])),
        ),
      async [Symbol.asyncDispose]() {
        await hosted.drain();
        await approvals[Symbol.asyncDispose]();
      },
    };
  }

  async function executeAlone(
    placed: PlacedOrder & { review?: Review | undefined },
    signal: AbortSignal,
  ): Promise<OrderAnswer> {
    const { order, review } = placed;
    if (review !== undefined) return (await (large ??= openLarge())).see({ order, review }, signal);
    return timed(placed, await troubled(station.trouble, () => execute(order, signal)));
  }

  /** Counts a task's orders while `work` executes them, and makes its transient errors retryable. */
  async function serve<T>(orders: readonly PlacedOrder[], work: () => Promise<T>): Promise<T> {
    for (const { order, sentAt } of orders) {
      if (order.account !== undefined) continue;
      hops.orders.observe(since(sentAt));
      executed.value += 1;
    }
    station.inflight.value += orders.length;
    try {
      return await work();
    } catch (error) {
      if (!isMeshError(error) || !PASSING.has(error.code)) throw error;
      throw new MeshError(error.code, error.message, { cause: error, retryable: true });
    } finally {
      station.inflight.value -= orders.length;
    }
  }

  return {
    host: () =>
      mesh.host(
        OrderDesk,
        {
          status: () => station.status(),
          execute: async (placed, { signal }) =>
            told(placed.order, await serve([placed], () => executeAlone(placed, signal))),
          executeBatch: (orders, { signal }) =>
            serve(orders, () => troubled(station.trouble, () => executeBatch(orders, signal))),
        },
        { concurrency: CONCURRENCY },
      ),
    async prepare({ clientOrder }) {
      if (!clientOrder) return;
      // Loading the graph and taking its partitions would otherwise delay the first orders.
      await (large ??= openLarge());
      const { graphContract } = await import("@plexus/workflow");
      await warmUp(mesh, graphContract(LARGE_ORDER));
    },
    leave: () =>
      leaving.abort(
        new MeshError("AGENT_LOST", "This process leaves; the next one waits for the approval."),
      ),
    async close() {
      await (await large)?.[Symbol.asyncDispose]();
    },
  };
}
