import type * as z from "zod";
import type { Bar } from "../market/bar.ts";
import { loadDataset } from "../market/dataset.ts";
import { type FeedSchedule, feedSchedule } from "../market/feed-schedule.ts";
import type { Instrument } from "../market/instrument.ts";
import { type RunPlan, slotsPerEvent } from "../contracts/run-plan.ts";
import { shardOf, shardsOf } from "../base/shard.ts";
import { Bars, type Feed } from "../contracts/topics.ts";
import { Outflow } from "./outflow.ts";
import { Pace } from "./pace.ts";
import type { Part } from "./part.ts";
import { nowMicros } from "../base/micros.ts";
import type { Station } from "./station.ts";

type BarEvent = Extract<z.infer<(typeof Bars)["schema"]>, { kind: "bars" }>;

/** The market data feed's outgoing stream for one shard of the symbols, with the price bars batched for its next event. */
interface Lane {
  readonly shard: number;
  readonly outflow: Outflow<typeof Bars>;
  /** The batch of bars for the next event. */
  bars: BarEvent["bars"];
}

const PUBLISHED = Promise.resolve();

/** Publishes the bars of a feed's instruments when they are due, followed by an end marker. */
export function openFeed(station: Station, feed: Feed): Part {
  const { seat } = station;
  const sent = station.sent("bars");
  const late = station.latency("late");
  const lanes = new Map<number, Lane>();
  let pace: Pace | undefined;

  function publish(lane: Lane): Promise<void> | undefined {
    const { shard, bars, outflow } = lane;
    const now = nowMicros();
    for (const { dueAt } of bars) late.observe(now - dueAt);
    lane.bars = [];
    return outflow.publish((number) => ({ kind: "bars", feed, shard, number, bars }));
  }

  function flush(): Promise<void> | undefined {
    let published: Promise<void> | undefined;
    for (const lane of lanes.values()) {
      if (lane.bars.length > 0) published = publish(lane) ?? published ?? PUBLISHED;
    }
    return published;
  }

  async function end(): Promise<void> {
    await flush();
    await Promise.all([...lanes.values()].map(({ outflow }) => outflow.end()));
    station.enter("done");
  }

  return {
    async prepare(plan) {
      await Promise.all(
        shardsOf(seat, plan.shards).map(async (shard) => {
          const outflow = await Outflow.open(station, Bars, { feed, shard });
          lanes.set(shard, { shard, outflow, bars: [] });
        }),
      );
      const schedule = feedSchedule(loadDataset(), plan);
      const laneOf = new Map(
        instrumentsOf(feed, schedule, plan).map((instrument) => [
          instrument,
          lanes.get(shardOf(instrument.symbol, plan.shards)),
        ]),
      );
      const together = slotsPerEvent(plan);
      pace = new Pace(
        (position, dueAt) => {
          const { instrument, seq } = schedule.at(position);
          const lane = laneOf.get(instrument);
          if (lane !== undefined) {
            sent.value += 1;
            if (!lane.outflow.isBehind) lane.bars.push(due(instrument.bar(seq), dueAt));
            else if (isLastStored(lane, instrument, seq)) lane.outflow.skipStored();
          }
          return (position + 1) % together === 0 ? flush() : undefined;
        },
        plan.rate,
        plan.bars,
        together,
      );
    },
    start(startAtUs) {
      station.enter("running");
      pace
        ?.run(startAtUs)
        .then(end)
        .catch((error: unknown) => station.fail(error));
    },
    leave: () => pace?.stop(0),
    hold() {
      pace?.hold();
      station.count("held").value = 1;
    },
    stop: (limit) => pace?.stop(limit),
  };
}

/** A feed resumes after this bar. It counts no events, because their size differs by release. */
function isLastStored({ outflow: { lastStored } }: Lane, { symbol }: Instrument, seq: number) {
  const bar = lastStored?.kind === "bars" ? lastStored.bars.at(-1) : undefined;
  return bar?.symbol === symbol && bar.seq === seq;
}

function due(bar: Bar, dueAt: number): BarEvent["bars"][number] {
  const { symbol, interval, seq, date, openCents, highCents, lowCents, closeCents, volume } = bar;
  return { symbol, interval, seq, date, openCents, highCents, lowCents, closeCents, volume, dueAt };
}

/** Returns a feed's instruments. Real instruments are assigned by bar interval, and synthetic instruments alternate. */
function instrumentsOf(
  feed: Feed,
  { instruments }: FeedSchedule,
  { symbols }: RunPlan,
): Instrument[] {
  return instruments.filter((instrument, index) =>
    symbols === 0
      ? (instrument.interval === "daily") === (feed === "index")
      : (index % 2 === 0) === (feed === "index"),
  );
}
