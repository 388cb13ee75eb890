import { shardsOf } from "../base/shard.ts";
import { createTechnical } from "../analysis/technical.ts";
import { Bars, FEEDS, type SignalEvent, Signals } from "../contracts/topics.ts";
import { follow } from "./follow.ts";
import { Inflow } from "./inflow.ts";
import { Outflow } from "./outflow.ts";
import type { Part } from "./part.ts";
import type { Station } from "./station.ts";

/** Turns the bars of its shards into signals: one event of signals for each event of bars. */
export function openTechnical(station: Station): Part {
  const { seat } = station;
  const technical = createTechnical();
  const received = station.received("bars");
  const sent = station.sent("signals");
  const hop = station.latency("bars");

  async function serve(shard: number, inflow: Inflow): Promise<void> {
    const outflows = {
      index: await Outflow.open(station, Signals, { feed: "index", shard }),
      stocks: await Outflow.open(station, Signals, { feed: "stocks", shard }),
    };
    await follow(
      station,
      Bars,
      inflow,
      (event, { isNew, latencyUs }) => {
        const { feed } = event;
        const outflow = outflows[feed];
        if (event.kind === "end") return end(outflow, inflow);
        received.value += event.bars.length;
        if (isNew) hop.observe(latencyUs, event.bars.length);
        const signals: SignalEvent[] = [];
        for (const bar of event.bars) {
          const signal = technical.update(bar) as SignalEvent | undefined;
          if (signal === undefined) continue;
          signal.dueAt = bar.dueAt;
          signals.push(signal);
        }
        sent.value += signals.length;
        return outflow.publish((number) => ({ kind: "signals", feed, shard, number, signals }));
      },
      { shard },
    );
  }

  async function end(outflow: Outflow<typeof Signals>, inflow: Inflow): Promise<void> {
    await outflow.end();
    if (inflow.ended) station.enter("done");
  }

  return {
    async prepare(plan) {
      const shards = shardsOf(seat, plan.shards);
      const inflow = new Inflow(station, shards.length * FEEDS.length);
      await Promise.all(shards.map((shard) => serve(shard, inflow)));
    },
  };
}
