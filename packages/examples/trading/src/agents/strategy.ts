import { AsyncLocalStorage } from "node:async_hooks";
import { randomBytes } from "node:crypto";
import { OrderDesk, type PlacedOrder } from "../contracts/contracts.ts";
import { type Order, type StrategyName, toOrder } from "../strategies/decision.ts";
import { EventTimeJoin, type JoinedInput } from "../analysis/event-time-join.ts";
import { forClient } from "../books/client-order.ts";
import { type LargeOrders, type Review, reviewOf } from "../books/large-order.ts";
import { nowMicros } from "../base/micros.ts";
import { defaultRiskLimits } from "../books/risk.ts";
import { shardsOf } from "../base/shard.ts";
import { strategies } from "../strategies/strategies.ts";
import { createStrategy } from "../strategies/strategy.ts";
import {
  FEEDS,
  FundamentalViews,
  SentimentViews,
  type SignalEvent,
  Signals,
} from "../contracts/topics.ts";
import { type Arrival, follow } from "./follow.ts";
import { Inflow } from "./inflow.ts";
import { Ahead } from "./ahead.ts";
import { tellDecisions } from "./live.ts";
import { OrderBatches } from "./order-batches.ts";
import type { Part } from "./part.ts";
import { since, type Station } from "./station.ts";

/** Maximum number of pending orders before the strategy stops consuming signals. */
const MAX_PENDING = 2_000;
/** The timeout is long so that an order outlasts the restart of any process that the order needs. */
const ANSWER_WITHIN = "10m";

/**
 * Decides on the signals of this replica's shards and submits orders, sequentially within each book. A restarted strategy repeats all
 * decisions and uses the same idempotency keys for its tasks, so it gets the recorded answers.
 */
export function openStrategy(station: Station, name: StrategyName): Part {
  const { mesh, seat } = station;
  const join = new EventTimeJoin<SignalEvent>();
  const strategy = createStrategy(strategies[name], defaultRiskLimits.capitalCents);
  let largeOrders: LargeOrders | undefined;
  /** Undefined if each order has its own task. */
  let batches: OrderBatches | undefined;
  /** True if a book's next order may join a batch before the last one is answered. */
  let placesAhead = false;
  const answeredBatches = station.continuedCount("batches");
  // A batch serves many signals, so it is submitted outside the trace of any one of them.
  const submitUntraced = AsyncLocalStorage.bind(submitBatch);
  let owesClient = false;
  const lanes = new Ahead(MAX_PENDING, (error) => station.fail(error));
  const decisions = {
    hold: station.count("hold"),
    buy: station.count("buy"),
    sell: station.count("sell"),
  };
  const signals = { received: station.received("signals"), hop: station.latency("signals") };
  const views = { received: station.received("views"), hop: station.latency("views") };
  const sent = station.sent("orders");
  const filled = station.count("filled");
  const reduced = station.count("reduced");
  const toDecision = station.latency("decision");
  const tellDesk = tellDecisions(station, name);
  const toAnswer = station.latency("answers");

  async function submitAlone(placed: PlacedOrder, review: Review | undefined) {
    const input = { ...placed, ...(review && { review }) };
    // `anyInput`, because a restarted strategy resubmits the same order with a different timestamp.
    const options = { key: placed.order.id, anyInput: true };
    const task = await mesh.submit(OrderDesk, "execute", input, options);
    return task.result({ timeout: ANSWER_WITHIN });
  }

  async function submitBatch(number: number, orders: PlacedOrder[]) {
    const options = { key: `${station.name}:${number}`, anyInput: true };
    const task = await mesh.submit(OrderDesk, "executeBatch", orders, options);
    return task.result({ timeout: ANSWER_WITHIN });
  }

  async function submit(
    order: Order,
    review: Review | undefined,
    dueAt: number,
    isNew: boolean,
  ): Promise<void> {
    if (station.isLeaving) return;
    const sentAt = nowMicros();
    const placed = { order, dueAt, sentAt };
    // A large order may wait for a person, which must hold up no other book.
    const batched = review === undefined ? batches?.place(placed) : undefined;
    const answer = await (batched ?? submitAlone(placed, review));
    if (isNew) toAnswer.observe(since(sentAt));
    station.inflight.value = lanes.pending - 1;
    if (answer.status === "rejected") {
      station.count(`rejected:${answer.reason}`).value += 1;
      return;
    }
    filled.value += 1;
    if (answer.reduced) reduced.value += 1;
  }

  function proposeToClient(order: Order, input: JoinedInput<SignalEvent>): void {
    const large = forClient(order, input);
    if (large === undefined) return;
    owesClient = false;
    const task = { ...large, dueAt: input.signal.dueAt, sentAt: nowMicros() };
    // Always trace the client's order, regardless of the sampling rate.
    const traceparent = `00-${randomBytes(16).toString("hex")}-${randomBytes(8).toString("hex")}-01`;
    const propose = () =>
      mesh.submit(OrderDesk, "execute", task, { key: large.order.id, anyInput: true });
    mesh.traces
      .span("propose a client's order", propose, { traceparent })
      .catch((error: unknown) => station.fail(error));
  }

  /** Decides on each input. The caller must await a returned promise before passing more inputs (backpressure). */
  function decide(
    inputs: readonly JoinedInput<SignalEvent>[],
    isNew: boolean,
  ): Promise<void> | undefined {
    let wait: Promise<void> | undefined;
    for (const input of inputs) {
      const decision = strategy.decide(input);
      const { dueAt } = input.signal;
      if (isNew) {
        station.lastAt = nowMicros();
        toDecision.observe(station.lastAt - dueAt);
        tellDesk(dueAt);
      }
      decisions[decision.action].value += 1;
      const order = toOrder(decision);
      if (order === undefined) continue;
      sent.value += 1;
      if (owesClient) proposeToClient(order, input);
      const review = reviewOf(order, input, largeOrders);
      const place = () => submit(order, review, dueAt, isNew);
      wait = placesAhead
        ? lanes.add(place(), () => undefined)
        : lanes.addInLane(order.symbol, place);
      station.inflight.value = lanes.pending;
    }
    return wait;
  }

  function onView(
    { isNew, latencyUs }: Arrival,
    ready: JoinedInput<SignalEvent>[],
  ): Promise<void> | undefined {
    views.received.value += 1;
    if (isNew) views.hop.observe(latencyUs);
    return decide(ready, true);
  }

  /** Waits until every order has an answer, then enters the "done" phase. */
  async function settle(): Promise<void> {
    await lanes.idle();
    station.inflight.value = 0;
    station.enter("done");
  }

  return {
    async prepare({
      replicas,
      shards,
      largeOrders: limits,
      clientOrder = false,
      batchOrders = false,
      batchEveryMs,
    }) {
      if (batchOrders) batches = new OrderBatches(answeredBatches, submitUntraced, batchEveryMs);
      // A large order has a task of its own, which must not overtake the book's batched orders.
      placesAhead = batchOrders && batchEveryMs !== undefined && limits === undefined;
      owesClient = clientOrder && name === "trend" && seat.index === 0;
      largeOrders = limits;
      const own = shardsOf(seat, shards);
      const inflows = {
        fundamental: new Inflow(station, replicas.fundamental),
        sentiment: new Inflow(station, replicas.sentiment),
        signals: new Inflow(station, own.length * FEEDS.length),
      };

      /** Starts `settle` once all inputs have ended, without awaiting it, so that the handler does not block other events. */
      const checkEnd = (): undefined => {
        if (!Object.values(inflows).every((inflow) => inflow.ended)) return;
        settle().catch((error: unknown) => station.fail(error));
      };
      const followed = await Promise.all([
        follow(station, FundamentalViews, inflows.fundamental, (event, arrival) =>
          event.kind === "end" ? checkEnd() : onView(arrival, join.pushFundamental(event.view)),
        ),
        follow(station, SentimentViews, inflows.sentiment, (event, arrival) =>
          event.kind === "end" ? checkEnd() : onView(arrival, join.pushSentiment(event.view)),
        ),
      ]);
      // Replay the analysts' monthly views first after a restart, because price signals are buffered in memory until those arrive.
      await Promise.all(followed.map(({ caughtUp }) => caughtUp));
      await Promise.all(
        own.map((shard) =>
          follow(
            station,
            Signals,
            inflows.signals,
            (event, { isNew, latencyUs }) => {
              if (event.kind === "end") return checkEnd();
              let wait: Promise<void> | undefined;
              signals.received.value += event.signals.length;
              if (isNew) signals.hop.observe(latencyUs, event.signals.length);
              for (const signal of event.signals) {
                wait = decide(join.pushSignal(signal), isNew) ?? wait;
              }
              return wait ?? join.room();
            },
            { shard },
          ),
        ),
      );
    },
  };
}
