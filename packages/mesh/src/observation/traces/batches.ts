import { oneAtATime } from "@plexus/core";
import { JetStream } from "../../transport/jetstream/jetstream.ts";
import { openTraceStore } from "../../transport/stores/trace-store.ts";
import { newId, type Runtime } from "../../runtime/runtime.ts";
import type { TraceSummary } from "./tree.ts";

/** Spans that a process has stored together. */
export interface Batch {
  readonly key: string;
  readonly revision: number;
  readonly bytes: Buffer;
  /** For each trace, a summary of its spans in this batch. Computed the first time that a list of traces needs it. */
  traces?: readonly TraceSummary[];
}

const PAGE = 1_000;
const KEEP_MS = 60_000;

/** A cached copy of the trace store, kept while it is in use, so that a polling page reads only new batches. */
export class Batches {
  #known: readonly Batch[] = [];
  #era = 0;
  readonly #inTurn = oneAtATime();
  #forget: NodeJS.Timeout | undefined;

  /** The stored batches, oldest first. Reading does not create the stream. */
  read(runtime: Runtime): Promise<readonly Batch[]> {
    return this.#inTurn(() => this.#catchUp(runtime));
  }

  async #catchUp(runtime: Runtime): Promise<readonly Batch[]> {
    const { link, subjects, client } = runtime;
    const js = new JetStream(link, `${subjects.inbox(client)}.${newId()}`);
    try {
      const store = openTraceStore(runtime, js);
      const state = (await store.info())?.state;
      if (!state?.messages) return [];
      await store.history.checking;
      store.history.sawEnd(state);
      if (store.history.era !== this.#era) [this.#known, this.#era] = [[], store.history.era];
      const all = this.#known.filter(({ revision }) => revision >= state.first_seq);
      for (let last = all.at(-1)?.revision ?? 0; last < state.last_seq;) {
        const page = await store.page(last + 1, PAGE);
        for (const { key, value, revision } of page)
          all.push({ key, revision, bytes: Buffer.from(value) });
        last = page.at(-1)?.revision ?? Infinity;
      }
      clearTimeout(this.#forget);
      this.#forget = setTimeout(() => (this.#known = []), KEEP_MS).unref();
      // A batch is written again when traces are erased from it.
      const newest = new Map(all.map(({ key, revision }) => [key, revision]));
      return (this.#known = all.filter(({ key, revision }) => newest.get(key) === revision));
    } finally {
      js.close();
    }
  }
}
