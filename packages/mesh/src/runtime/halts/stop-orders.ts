import type { Logger } from "../../base/log.ts";
import type { CascadeStop } from "../halts.ts";
import { keep } from "./requests.ts";
import { pageOf, withPage, type StopPages } from "./stop-pages.ts";
import type { HaltStore } from "./store.ts";

type Waiting = { readonly stop: CascadeStop; readonly stored: PromiseWithResolvers<void> };

const NO_PAGE =
  "older stops of cascades cannot be moved to the bucket leases, so they burden every process. Issue this user's credentials again, or let it write the keys halts.* there";

/** Orders all hosts to end the work of cascades, now and when it reaches them later. */
export class StopOrders {
  readonly #halting: HaltStore;
  readonly #pages: StopPages;
  readonly #log: Logger;
  readonly #waiting: Waiting[] = [];

  constructor(halting: HaltStore, pages: StopPages, log: Logger) {
    this.#halting = halting;
    this.#pages = pages;
    this.#log = log;
  }

  /** Resolves when the broker has stored the stop. The stops that come meanwhile share a write. */
  add(stop: CascadeStop): Promise<void> {
    const stored = Promise.withResolvers<void>();
    if (this.#waiting.push({ stop, stored }) === 1) void this.#drain();
    return stored.promise;
  }

  async #drain(): Promise<void> {
    while (this.#waiting.length > 0) {
      const { stops } = pageOf(this.#waiting.map(({ stop }) => stop));
      const batch = this.#waiting.slice(0, stops.length);
      try {
        await this.#store(stops);
        for (const { stored } of batch) stored.resolve();
      } catch (error) {
        for (const { stored } of batch) stored.reject(error);
      }
      this.#waiting.splice(0, batch.length);
    }
  }

  async #store(stops: readonly CascadeStop[]): Promise<void> {
    await this.#halting.change("stops", (now = []) => {
      const known = new Set(now.map(({ cascade }) => cascade));
      return [...now, ...stops.filter(({ cascade }) => !known.has(cascade) && known.add(cascade))];
    });
    // The stops hold without a page too, for as long as the record fits into a message.
    await this.#fillPages().catch((err: unknown) => this.#log.warn({ err }, NO_PAGE));
    await keep(this.#halting, this.#log, "a restart of the broker may end the stop of a cascade");
  }

  async #fillPages(): Promise<void> {
    for (;;) {
      const { stops, isFull } = pageOf(this.#halting.stops.filter(({ page }) => !page));
      if (!isFull) return;
      const { page, stored } = await this.#pages.add(stops);
      await this.#halting.change("stops", (now = []) => withPage(now, page, stored));
    }
  }
}
