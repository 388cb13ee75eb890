import { mapConcurrently } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { Inflow } from "../agents/inflow.ts";
import { type Recorded, recorded } from "../agents/recorded.ts";
import type { Note } from "../analysis/commentary.ts";
import { Portfolio } from "../contracts/contracts.ts";
import { bookKey, StrategyName } from "../strategies/decision.ts";
import type { Fill } from "../books/fill.ts";
import { createPortfolio } from "../books/portfolio.ts";
import type { PortfolioReport } from "../books/report.ts";
import { defaultRiskLimits } from "../books/risk.ts";
import type { SentimentView } from "../analysis/sentiment-view.ts";
import { Bars, Commentary, SentimentViews } from "../contracts/topics.ts";

/** The number of books whose fills are fetched concurrently. */
const AT_ONCE = 64;

/** The data that the broker has stored for a finished run. The run's books are computed from this data alone. */
export interface StoredRun {
  /** The recorded fills of all books, valued at the stored bars. */
  readonly report: PortfolioReport;
  readonly bars: number;
  readonly fills: number;
  /** The number of extra fills for orders that were filled more than once. */
  readonly surplusFills: number;
  /** The number of bar events that are stored twice. `missing` counts gaps in the sequence numbers. */
  readonly duplicates: number;
  readonly missing: number;
  /** Views of all months and notes about all quarters, in order. */
  readonly moods: readonly Recorded<SentimentView>[];
  readonly notes: readonly Recorded<Note>[];
}

/**
 * Reads the ledger and the bars of a run back from the broker and values every book at every close. Rejects like commands and
 * subscriptions do.
 */
export async function readStoredRun(mesh: Mesh, symbols: readonly string[]): Promise<StoredRun> {
  const portfolio = createPortfolio({ capitalCents: defaultRiskLimits.capitalCents });
  const books = symbols.flatMap((symbol) =>
    StrategyName.options.map((strategy) => bookKey({ strategy, symbol })),
  );
  const orders = new Set<string>();
  let fills = 0;
  await mapConcurrently(books, AT_ONCE, async (key) => {
    for (const fill of await fillsOf(mesh, key)) {
      portfolio.apply(fill); // apply all fills before any close, so that no fill counts as late
      orders.add(fill.orderId);
      fills += 1;
    }
  });

  const seen = {
    handled: new Map<string, number>(),
    duplicates: { value: 0 },
    missing: { value: 0 },
  };
  const inflow = new Inflow(seen, Infinity);
  let bars = 0;
  await using replay = await mesh.subscribe(
    Bars,
    (event, { subject }) => {
      if (inflow.take(subject, event) === "repeated" || event.kind === "end") return;
      for (const bar of event.bars) portfolio.mark(bar);
      bars += event.bars.length;
    },
    { from: "all" },
  );
  await replay.caughtUp;
  return {
    report: portfolio.report(),
    bars,
    fills,
    surplusFills: fills - orders.size,
    duplicates: seen.duplicates.value,
    missing: seen.missing.value,
    moods: (await recorded(mesh, SentimentViews))
      .flatMap(({ event, at }) => (event.kind === "end" ? [] : [{ event: event.view, at }]))
      .toSorted((a, b) => a.event.seq - b.event.seq),
    notes: (await recorded(mesh, Commentary))
      .flatMap(({ event, at }) => (event.kind === "end" ? [] : [{ event: event.note, at }]))
      .toSorted((a, b) => a.event.seq - b.event.seq),
  };
}

async function fillsOf(mesh: Mesh, key: string): Promise<Fill[]> {
  const book = mesh.get(Portfolio, key);
  const all: Fill[] = [];
  for (;;) {
    const { fills, total } = await book.fills({ from: all.length });
    all.push(...fills);
    if (all.length >= total || fills.length === 0) return all;
  }
}
