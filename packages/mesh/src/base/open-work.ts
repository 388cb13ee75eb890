import { ChurnSet, MAX_TIMER_MS, type WaitReason } from "@plexus/core";
import type { Registry } from "prom-client";
import { fastCounter, fastGauge, type CellFamily } from "./histogram.ts";

interface Entry {
  readonly kind: string;
  readonly owner: string;
  readonly state: string;
  readonly since: number;
}

/** A pause before the next execution. `host` means a host that has the work's code, and no reason means an ordinary retry. @internal */
export interface Pause {
  readonly delayMs: number;
  readonly waitsFor?: WaitReason | "host" | undefined;
  readonly refusals?: { readonly since: number } | undefined;
}

const LABELS = ["kind", "owner", "state"];

/** Measures the work of this process that no queue shows: how much of it runs or waits, for what, and since when. @internal */
export class OpenWork {
  readonly #entries = new ChurnSet<Entry>();
  readonly #count: CellFamily;
  readonly #oldest: CellFamily;
  readonly #loops: CellFamily;

  constructor(registry: Registry) {
    const gauge = (name: string, help: string): CellFamily =>
      fastGauge(registry, name, help, LABELS, () => this.#refresh());
    this.#count = gauge("plexus_work_open", "Work that is running, or by what it waits for");
    this.#oldest = gauge("plexus_work_oldest_seconds", "The longest time in that state");
    const help = "Warnings about a cycle that keeps asking models or appending to journals";
    this.#loops = fastCounter(registry, "plexus_slow_loops_total", help, ["loop"]);
  }

  /** Counts one execution until the returned function is called. */
  running(kind: string, owner: string): () => void {
    return this.#add({ kind, owner, state: "running", since: Date.now() });
  }

  /** Counts one piece of waiting work until its pause is over, or until the returned function is called. */
  waiting(kind: string, owner: string, { delayMs, waitsFor, refusals }: Pause): () => void {
    const since = refusals?.since ?? Date.now();
    const remove = this.#add({ kind, owner, state: waitsFor ?? "retry", since });
    const timer = setTimeout(remove, Math.min(delayMs, MAX_TIMER_MS)).unref();
    return () => {
      clearTimeout(timer);
      remove();
    };
  }

  /** Counts a warning about a cycle that goes on. `loop` is a label, so it must not contain an id. */
  slowLoop(loop: string): void {
    this.#loops.with({ loop }).value++;
  }

  #add(entry: Entry): () => void {
    this.#entries.add(entry);
    return () => void this.#entries.delete(entry);
  }

  #refresh(): void {
    for (const { cell } of [...this.#count.cells, ...this.#oldest.cells]) cell.value = 0;
    const now = Date.now();
    for (const { since, ...labels } of this.#entries) {
      this.#count.with(labels).value++;
      const oldest = this.#oldest.with(labels);
      oldest.value = Math.max(oldest.value, (now - since) / 1_000);
    }
  }
}
