import { loadDataset } from "../market/dataset.ts";
import { feedSchedule } from "../market/feed-schedule.ts";
import { macroCalendar } from "../analysis/macro.ts";
import { Months } from "../contracts/topics.ts";
import { Outflow } from "./outflow.ts";
import { Pace } from "./pace.ts";
import type { Part } from "./part.ts";
import type { Station } from "./station.ts";

/** Months are published this far ahead, so that the analysts' views are ready when the next month's first bar arrives. */
const LEAD_US = 100_000;
/** Months and views have no live copies, so with standbys their lead outlasts an election. */
const STANDBY_LEAD_US = 30_000_000;
const LOOKS_PER_SECOND = 40;

/** Publishes the monthly data that the bars need, a little ahead of them. Replicas take months in turn. */
export function openMacro(station: Station): Part {
  const { seat } = station;
  const source = seat.index;
  const sent = station.sent("months");
  let stride = 1;
  let pace: Pace | undefined;
  let outflow: Outflow<typeof Months> | undefined;

  async function end(): Promise<void> {
    await outflow?.end();
    station.enter("done");
  }

  return {
    async prepare(plan) {
      const own = await Outflow.open(station, Months, { source });
      const dataset = loadDataset();
      const schedule = feedSchedule(dataset, plan);
      const calendar = macroCalendar(dataset);
      let months = 0;
      ({ stride } = schedule);
      outflow = own;
      pace = new Pace(
        (step) => {
          const { instrument, seq } = schedule.at(step * stride);
          const needed = calendar.monthsBefore(instrument.bar(seq).date);
          let published: Promise<void> | undefined;
          for (; months < needed; months += 1) {
            if (months % seat.of !== seat.index) continue;
            sent.value += 1;
            const month = calendar.at(months);
            published = own.publish((number) => ({ kind: "month", source, number, ...month }));
          }
          return published;
        },
        plan.rate / stride,
        Math.ceil(plan.bars / stride),
        Math.ceil(plan.rate / stride / LOOKS_PER_SECOND),
      );
    },
    start(startAtUs) {
      station.enter("running");
      pace
        ?.run(startAtUs, station.hasStandbys ? STANDBY_LEAD_US : LEAD_US)
        .then(end)
        .catch((error: unknown) => station.fail(error));
    },
    leave: () => pace?.stop(0),
    stop: (limit) => pace?.stop(Math.ceil(limit / stride)),
  };
}
