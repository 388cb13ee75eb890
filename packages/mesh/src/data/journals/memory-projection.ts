import { toMeshError, type MeshError } from "@plexus/core";
import type { Projection } from "./projection.ts";
import { EventCursor } from "./event-cursor.ts";
import type { EventSource } from "./event-source.ts";
import { RunningProjection, ProgressReport, type OnProgress } from "./running-projection.ts";
import { lastSequence } from "./record-reader.ts";

/** A projection held in this process's memory. It is rebuilt from all events each time the process starts. */
export class MemoryProjection extends RunningProjection implements Projection<unknown> {
  readonly #services = this.spec.journals.services;
  readonly #compactions = this.spec.journals.compactions;
  readonly #source = this.spec.source;
  #state = this.spec.initial();
  #sequence = 0;
  #cursor: EventCursor | undefined;
  #unwatch: (() => void) | undefined;
  #onFold: (() => void) | undefined;

  get state(): unknown {
    return this.#state;
  }

  get sequence(): number {
    return this.#sequence;
  }

  /** Starts from a state that is known already, and reports each later sequence. Call it before `open`. */
  continueFrom(
    { state, sequence }: { state: unknown; sequence: number },
    onFold: () => void,
  ): void {
    [this.#state, this.#sequence, this.#onFold] = [state, sequence, onFold];
    this.reach(sequence);
  }

  async open(onProgress: OnProgress): Promise<void> {
    // Watch compactions first, so that the projection learns of each one before events are purged.
    this.#unwatch = await this.#compactions.watchGone(this.#source, (gone) => {
      if (this.#cursor !== undefined && gone > this.#sequence + 1) this.fail(this.#missing(gone));
    });
    try {
      await this.#build(onProgress);
    } catch (error) {
      await this.stop();
      throw error;
    }
  }

  async rebuild({ onProgress }: { onProgress?: OnProgress } = {}): Promise<void> {
    const gone = await this.#compactions.gone(this.#source);
    if (gone > 1) throw this.#missing(gone);
    await this.#cursor?.end();
    this.#clear();
    await this.reached(await this.#build(onProgress));
  }

  /** Starts the fold, and resolves with the last stored sequence. */
  async #build(onProgress: OnProgress): Promise<number> {
    const last = await lastSequence(this.#services, this.#source);
    if (this.stopped) return last;
    // Check for compactions each time the cursor opens, because the watch may have missed one during a disconnection.
    const source: EventSource = {
      ...this.#source,
      open: async () => {
        await this.#source.open();
        const gone = await this.#compactions.gone(this.#source);
        if (gone > this.#sequence + 1) throw this.#missing(gone);
      },
    };
    const report = new ProgressReport(last, onProgress);
    const from = this.#sequence === 0 ? "all" : { sequence: this.#sequence + 1 };
    const cursor: EventCursor = new EventCursor(this.#services, source, from, {
      take: (events, sequence) => {
        if (cursor === this.#cursor) {
          this.#state = this.fold(this.#state, events, report);
          this.#sequence = sequence;
          this.reach(sequence);
          this.#onFold?.();
        }
        report.at(sequence);
      },
      rewound: (kept) => {
        if (cursor !== this.#cursor) return;
        // Lost events cannot be removed from a state, so rebuild it from the remaining events.
        if (kept === 0 || kept < this.#sequence) this.#clear();
        this.lost();
        if (kept === 0 || this.#sequence > 0) return;
        void cursor.end();
        this.#build(undefined).catch(
          (error: unknown) => this.stopped || this.fail(toMeshError(error)),
        );
      },
      failed: (error) => this.fail(error),
    });
    this.#cursor = cursor;
    this.catchUpAt(last);
    await cursor.open();
    return last;
  }

  #clear(): void {
    this.#state = this.spec.initial();
    this.#sequence = 0;
    this.reach(0);
  }

  #missing(gone: number): MeshError {
    return this.#compactions.missing(this.spec.name, gone);
  }

  protected async release(): Promise<void> {
    const cursor = this.#cursor;
    this.#cursor = undefined;
    this.#unwatch?.();
    await cursor?.end();
  }
}
