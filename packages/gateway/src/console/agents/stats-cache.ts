import { settledWithin } from "@plexus/core";
import type { Mesh, MeshFigures } from "@plexus/mesh";

const FRESH_MS = 1_500;
/** The polling interval grows by this much per instance, so that the gateway's load does not grow with the mesh. */
const MS_PER_INSTANCE = 10;
/** The longest wait in ms for the instances' statistics, so that a hanging process does not hold up the page. */
const PATIENCE_MS = 400;
const STALE_MS = 10_000;

/** Caches the agents' figures for all tabs. Instances are polled only while a tab is asking. */
export class AgentStatsCache {
  readonly #mesh: Mesh;
  readonly #period: MeshFigures["period"];
  #last: Promise<MeshFigures> | undefined;
  #dueMs = 0;
  #asking: Promise<void> | undefined;

  constructor(mesh: Mesh, period: MeshFigures["period"]) {
    this.#mesh = mesh;
    this.#period = period;
  }

  /** The latest figures, or undefined while the first ones are still loading. */
  async latest(): Promise<MeshFigures | undefined> {
    const overdueMs = performance.now() - this.#dueMs;
    if (overdueMs > STALE_MS) this.#last = undefined;
    if (overdueMs > 0) await settledWithin((this.#asking ??= this.#ask()), PATIENCE_MS);
    return this.#last;
  }

  async #ask(): Promise<void> {
    const { agents } = this.#mesh;
    const figures = agents.figures(undefined, { period: this.#period });
    await Promise.allSettled([figures]);
    this.#last = figures;
    this.#dueMs = performance.now() + Math.max(FRESH_MS, agents.list().length * MS_PER_INSTANCE);
    this.#asking = undefined;
  }
}
