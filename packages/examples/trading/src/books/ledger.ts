import { createHash } from "node:crypto";
import { compare } from "../base/compare.ts";
import type { Fill } from "./fill.ts";

/** A book's fills, digested in the order of their numbers. */
export interface BookDigest {
  readonly strategy: string;
  readonly symbol: string;
  readonly fills: number;
  readonly digest: string;
}

/** The digest of a book without fills. */
export const EMPTY_DIGEST = sha256("");

/**
 * The digest after one more fill: `sha256(previous digest + canonical fill)`. A chain, so a book needs to remember
 * neither its fills nor the state of a hash, and a shard can be summed up in one line per book.
 */
export function extendDigest(digest: string, fill: Fill): string {
  const { number, orderId, seq, date, side, shares, priceCents, feeCents } = fill;
  return sha256(
    digest + JSON.stringify([number, orderId, seq, date, side, shares, priceCents, feeCents]),
  );
}

/**
 * SHA-256 (hex) over all books that have fills, sorted by symbol and strategy. Depends on the fills only, not on their
 * arrival order, nor on how the books were spread over shards.
 */
export function combineDigests(books: readonly BookDigest[]): string {
  const lines = books
    .filter((book) => book.fills > 0)
    .toSorted((a, b) => compare(a.symbol, b.symbol) || compare(a.strategy, b.strategy))
    .map((book) => JSON.stringify([book.symbol, book.strategy, book.fills, book.digest]));
  return sha256(lines.join("\n"));
}

/** The ledger hash of a set of fills, given in any order: sorted by symbol, strategy and number. */
export function ledgerHash(fills: readonly Fill[]): string {
  const inOrder = fills.toSorted((a, b) => a.number - b.number);
  const books = Map.groupBy(inOrder, ({ symbol, strategy }) => JSON.stringify([symbol, strategy]));
  return combineDigests(
    [...books.values()].map((own) => {
      const { strategy, symbol } = own[0]!;
      return {
        strategy,
        symbol,
        fills: own.length,
        digest: own.reduce(extendDigest, EMPTY_DIGEST),
      };
    }),
  );
}

function sha256(text: string): string {
  return createHash("sha256").update(text).digest("hex");
}
