import * as z from "zod";
import { PriceCents, SymbolName } from "../market/bar.ts";
import { IsoDate, IsoMonth } from "../base/calendar.ts";
import { StrategyName } from "../strategies/decision.ts";
import { compare } from "../base/compare.ts";
import { Book } from "./book.ts";

const Cents = z.int();
const Count = z.int().min(0);

/** One book at the last close of its symbol; cents. See `Book` for the account's own figures. */
export const BookReport = z.object({
  strategy: StrategyName,
  symbol: SymbolName,
  capitalCents: Cents,
  ...Book.shape,
  equityCents: Cents,
  /** Equity less capital: realised and unrealised, after all costs. */
  pnlCents: Cents,
  /** Largest fall of equity from an earlier high, close to close, in basis points of that high. */
  maxDrawdownBps: Count,
  /** Digest of the fills, see `extendDigest`. */
  digest: z.string(),
});
export type BookReport = z.infer<typeof BookReport>;

/** The price performance of one symbol, as a benchmark for the strategies. */
export const SymbolReport = z.object({
  symbol: SymbolName,
  marks: Count,
  firstDate: IsoDate,
  firstCloseCents: PriceCents,
  lastDate: IsoDate,
  lastCloseCents: PriceCents,
  maxDrawdownBps: Count,
});
export type SymbolReport = z.infer<typeof SymbolReport>;

/** All books at the end of a run. */
export const PortfolioReport = z.object({
  books: z.array(BookReport),
  symbols: z.array(SymbolReport),
  /** Change of equity over all books within each month. */
  changeByMonth: z.record(IsoMonth, Cents),
  /** Fills that came more than once. */
  duplicates: Count,
  /** The number of fills waiting for a predecessor. A nonzero value at the end of a run means that fills were lost. */
  held: Count,
  /** Fills that came too late for their closes, see `PortfolioOptions.horizon`. */
  lateFills: Count,
});
export type PortfolioReport = z.infer<typeof PortfolioReport>;

/** The same report in canonical order: by symbol, then strategy; months ascending. */
export function sortReport(report: PortfolioReport): PortfolioReport {
  return {
    ...report,
    books: report.books.toSorted(
      (a, b) => compare(a.symbol, b.symbol) || compare(a.strategy, b.strategy),
    ),
    symbols: report.symbols.toSorted((a, b) => compare(a.symbol, b.symbol)),
    changeByMonth: Object.fromEntries(
      Object.entries(report.changeByMonth).toSorted(([a], [b]) => compare(a, b)),
    ),
  };
}
