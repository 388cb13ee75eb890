import type { NodeProcess } from "@plexus/testing";
import type { Site } from "./site.ts";

/** How the suite is run. */
export interface Form {
  /** True for a secured cluster and long faults. */
  readonly full: boolean;
  /** How long a cell waits for anything before it fails. */
  readonly patienceMs: number;
}

const START_MS = 180_000;

/** What the cells of one rule share while they run side by side. */
export class Row implements Form {
  readonly site: Site;
  readonly full: boolean;
  readonly patienceMs: number;
  #running: number;
  #waiting: unknown[] = [];
  #next = Promise.withResolvers<unknown>();
  #action: ((given: never[]) => Promise<unknown>) | undefined;

  constructor(site: Site, cells: number, { full, patienceMs }: Form) {
    this.site = site;
    this.full = full;
    this.patienceMs = patienceMs;
    this.#running = cells;
  }

  /** A barrier: once every cell that is still running has called this, one `action` runs with all that they have given. */
  together<G, T>(given: G, action: (all: G[]) => Promise<T>): Promise<T> {
    const { promise } = this.#next;
    this.#waiting.push(given);
    this.#action = action;
    this.#open();
    return promise as Promise<T>;
  }

  /** Starts one process for all cells, after it has killed the one before. */
  process(name: string, kind: string, url: string, before?: NodeProcess): Promise<NodeProcess> {
    return this.together([kind, url] as const, async (providers) => {
      await before?.kill();
      const started = await this.site.spawn(name, providers);
      await started.waitForLine("ready", START_MS);
      return started;
    });
  }

  /** Tells the barrier that a cell has ended. */
  leave(): void {
    this.#running--;
    this.#open();
  }

  #open(): void {
    if (this.#waiting.length === 0 || this.#waiting.length < this.#running) return;
    this.#next.resolve(this.#action!(this.#waiting.splice(0) as never[]));
    this.#next = Promise.withResolvers();
  }
}
