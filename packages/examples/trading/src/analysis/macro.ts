import * as z from "zod";
import { PriceCents, SymbolName } from "../market/bar.ts";
import { addMonths, IsoMonth, monthIndex, monthOf } from "../base/calendar.ts";
import { type Dataset, firstMonth } from "../market/dataset.ts";
import { Headline } from "../market/headlines-sample.ts";
import { TradingError } from "../base/errors.ts";

const Monthly = { seq: z.int().min(0), month: IsoMonth };

/**
 * The employment report published in `month`, which covers the previous month (the real report appears in the first week). The figure is in
 * thousands of persons, or null where the data has none. Revisions are not modelled.
 */
export const EmploymentRelease = z.object({ ...Monthly, nonfarmThousands: z.int().nullable() });
export type EmploymentRelease = z.infer<typeof EmploymentRelease>;

/** Closes of the monthly stocks at the end of `month`; empty where the data has none. */
export const StockCloses = z.object({
  ...Monthly,
  closes: z.array(z.object({ symbol: SymbolName, closeCents: PriceCents })),
});
export type StockCloses = z.infer<typeof StockCloses>;

/** The headlines of `month`; mostly empty. */
export const HeadlineDigest = z.object({ ...Monthly, headlines: z.array(Headline) });
export type HeadlineDigest = z.infer<typeof HeadlineDigest>;

/** All data published for one month. The three parts share one sequence number. */
export const MacroMonth = z.object({
  employment: EmploymentRelease,
  stocks: StockCloses,
  headlines: HeadlineDigest,
});
export type MacroMonth = z.infer<typeof MacroMonth>;

/**
 * The endless monthly calendar. Number 0 is the month before the first daily bar, so that the bars of the first month
 * already have their predecessor. Past the end of the data the months repeat under new dates, as the synthetic bars do.
 */
export interface MacroCalendar {
  at(seq: number): MacroMonth;
  /** How many months must be published before bars of `date` can be processed: those up to the month before it. */
  monthsBefore(date: string): number;
}

export function macroCalendar(dataset: Dataset): MacroCalendar {
  const start = addMonths(firstMonth(dataset), -1);
  const last = dataset.index.at(-1);
  if (last === undefined) throw new TradingError("BAD_DATA", "the daily series is empty");
  const cycle = monthIndex(last.date) - monthIndex(start) + 1;
  const closes = Map.groupBy([...dataset.stocks.values()].flat(), (bar) => monthOf(bar.date));
  const headlines = Map.groupBy(dataset.headlines, (headline) => monthOf(headline.date));
  return {
    at(seq) {
      const month = addMonths(start, seq);
      const source = addMonths(start, seq % cycle);
      const bars = closes.get(source) ?? [];
      return {
        employment: {
          seq,
          month,
          nonfarmThousands: dataset.employment.get(addMonths(source, -1)) ?? null,
        },
        stocks: {
          seq,
          month,
          closes: bars.map(({ symbol, closeCents }) => ({ symbol, closeCents })),
        },
        headlines: {
          seq,
          month,
          headlines: (headlines.get(source) ?? []).map(({ date, text, provenance }) => {
            // Months differ in length, so a repeated headline never moves past the 28th.
            const day = source === month ? date.slice(8) : earlier(date.slice(8), "28");
            return { date: `${month}-${day}`, text, provenance };
          }),
        },
      };
    },
    monthsBefore: (date) => Math.max(0, monthIndex(date) - monthIndex(start)),
  };
}

function earlier(a: string, b: string): string {
  return a < b ? a : b;
}
