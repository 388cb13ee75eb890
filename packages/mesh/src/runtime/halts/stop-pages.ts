// Every process gets the record of orders again at each change, so the record holds only the newest
// stops. All stops are also written, about a hundred at a time, to numbered pages in the lease
// bucket, which every role may read. A page never changes, so a process reads it once.
import { backoffMs, isTransient, mapConcurrently, settledWithin } from "@plexus/core";
import { setTimeout as sleep } from "node:timers/promises";
import { ifReadable, unlessConflict } from "../../base/expected-errors.ts";
import type { Logger } from "../../base/log.ts";
import type { LeaseStore } from "../../transport/stores/lease-store.ts";
import type { CascadeStop, Halts } from "../halts.ts";
import { isStop } from "./record.ts";

const PAGE_BYTES = 8_192;
/** The record keeps this many for hosts whose permissions do not let them read the pages. */
const RECENT = { stops: 200, bytes: 4 * PAGE_BYTES };
const AT_ONCE = 16;
const WRITE_MS = 5_000;
const START_MS = 10_000; // a cluster elects a leader within 9 s
const BACKOFF = { firstMs: 100, maxMs: 5_000 };

const keyOf = (page: number): string => `halts.${page}`;

function lastPage(stops: readonly CascadeStop[]): number {
  return stops.reduce((last, { page = 0 }) => Math.max(last, page), 0);
}

/** The first stops that together exceed a size, or all of them if they do not. */
function firstStops(stops: readonly CascadeStop[], bytes: number) {
  const end = stops.findIndex((one) => (bytes -= JSON.stringify(one).length) < 0);
  return { stops: end < 0 ? stops : stops.slice(0, end + 1), isFull: end >= 0 };
}

/** The first of these stops that fit a page. */
export function pageOf(stops: readonly CascadeStop[]) {
  return firstStops(stops, PAGE_BYTES);
}

/** Marks the stops of a stored page in the record's list, and drops the old ones that have a page. */
export function withPage(list: readonly CascadeStop[], page: number, stored: ReadonlySet<string>) {
  const all = list.map((one) => (stored.has(one.cascade) ? { ...one, page } : one));
  const recent = firstStops(all.slice(-RECENT.stops).toReversed(), RECENT.bytes).stops.length;
  // The highest number in the record tells the readers how many pages there are.
  const newest = all.findLast((one) => one.page === page);
  const highest = lastPage(all) === page ? newest : all.findLast((one) => one.page! > page);
  return all.filter((one, at) => !one.page || one === highest || at >= all.length - recent);
}

/** Reads and writes the pages of stops. */
export class StopPages {
  readonly #store: LeaseStore;
  readonly #halts: Halts;
  readonly #log: Logger;
  /** The number of the last page that this process has begun to read. */
  #last = 0;
  #reading: Promise<void> = Promise.resolve();
  #isClosed = false;

  constructor(store: LeaseStore, halts: Halts, log: Logger) {
    this.#store = store;
    this.#halts = halts;
    this.#log = log;
  }

  /** Begins to read the pages that are new in the record's list. */
  follow(list: readonly CascadeStop[]): void {
    const [from, last] = [this.#last + 1, lastPage(list)];
    if (last < from) return;
    this.#last = last;
    const pages = Array.from({ length: last - from + 1 }, (_, at) => from + at);
    this.#reading = this.#reading.then(() => this.#learn(pages));
  }

  /** Waits for the pages, so that a new process runs no stopped work. */
  async known(): Promise<void> {
    if (this.#last > 0) await settledWithin(this.#reading, START_MS);
  }

  /** Stores stops in the next free page, unless another process has just done so. */
  async add(stops: readonly CascadeStop[]): Promise<{ page: number; stored: Set<string> }> {
    const bytes = Buffer.from(JSON.stringify(stops));
    for (let page = this.#last + 1; ; page++) {
      const isOwn = await unlessConflict(this.#store.write(keyOf(page), bytes, 0, WRITE_MS));
      const stored = new Set((isOwn ? stops : await this.#read(page)).map((one) => one.cascade));
      if (stored.has(stops[0]!.cascade)) return { page, stored };
    }
  }

  close(): void {
    this.#isClosed = true;
  }

  async #learn(pages: readonly number[]): Promise<void> {
    for (let attempt = 1; !this.#isClosed; attempt++) {
      try {
        const stops = await mapConcurrently(pages, AT_ONCE, (page) => this.#read(page));
        return this.#halts.addStops(stops.flat());
      } catch (err) {
        const text = "older stops of cascades cannot be read, so this process may run their work";
        if (attempt === 1 && !this.#isClosed) this.#log.warn({ err }, text);
        if (!isTransient(err)) return;
      }
      await sleep(backoffMs(BACKOFF, attempt), undefined, { ref: false });
    }
  }

  async #read(page: number): Promise<CascadeStop[]> {
    const found = await this.#store.look(keyOf(page));
    const stops =
      found && ifReadable((): unknown => JSON.parse(Buffer.from(found.value).toString()));
    return Array.isArray(stops) ? stops.filter(isStop) : [];
  }
}
