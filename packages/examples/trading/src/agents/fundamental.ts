import { createFundamental } from "../analysis/fundamental.ts";
import { FundamentalViews } from "../contracts/topics.ts";
import type { Part } from "./part.ts";
import type { Station } from "./station.ts";
import { openAnalyst } from "./monthly-analyst.ts";

/** The fundamental analyst, which publishes a view of the economy for every month. */
export function openFundamental(station: Station): Part {
  const fundamental = createFundamental();
  return {
    prepare: ({ replicas }) =>
      openAnalyst(station, replicas.macro, FundamentalViews, {
        read: () => undefined,
        fold: ({ employment, stocks }) => [
          ...fundamental.employment(employment),
          ...fundamental.stocks(stocks),
        ],
      }),
  };
}
