import { isMeshError } from "@plexus/core";
import { nowMs } from "../../../base/clock.ts";
import { scanHeads } from "../../../messaging/topics/header-scan.ts";
import { StoreClient } from "../../../runtime/store-client.ts";
import { refusedAmong } from "../../../transport/connection/permission-probe.ts";
import type { StoredMessage } from "../../../transport/jetstream/stored-message.ts";
import { CursorStore } from "../../../transport/stores/cursor-store.ts";
import { fromSummary } from "../outcomes/result-summary.ts";
import type { TaskServices } from "../services.ts";

const PATIENCE_MS = 5_000;
const PAUSE_MS = 30_000; // after a failure of the consumer, searches read whole results for this long
/** Results of a smaller average size seldom have a summary, so they would be read twice. */
const LEAST_AVERAGE_BYTES = { plain: 1_500, sealed: 4_000 };
const LEAST_RANGE_BYTES = 64 * 1024; // a smaller range is not worth a consumer

/** Reads results without their large outputs, through a consumer that delivers only headers. */
export class ResultSummaries {
  readonly #services: TaskServices;
  #isAllowed: boolean | undefined;
  #pausedUntilMs = -Infinity;

  constructor(services: TaskServices) {
    this.#services = services;
  }

  /** Returns undefined if the caller has to read the whole results. */
  async read(
    first: number,
    last: number,
    averageBytes: number,
  ): Promise<StoredMessage[] | undefined> {
    const { runtime, js, store } = this.#services;
    if (averageBytes < LEAST_AVERAGE_BYTES[runtime.link.guard ? "sealed" : "plain"])
      return undefined;
    if (averageBytes * (last - first + 1) < LEAST_RANGE_BYTES) return undefined;
    const heads = await this.#heads(first, last);
    if (heads === undefined) return undefined;
    const results: StoredMessage[] = [];
    const others: string[] = [];
    for (const head of heads) {
      const summary = fromSummary(runtime, head);
      if (summary) results.push(summary);
      else others.push(head.subject);
    }
    for await (const page of js.lastPages(store.results, others)) results.push(...page);
    return results;
  }

  async #heads(first: number, last: number) {
    const { runtime, js, store } = this.#services;
    this.#isAllowed ??= await this.#mayConsume();
    if (!this.#isAllowed || nowMs() < this.#pausedUntilMs) return undefined;
    const options = { patienceMs: PATIENCE_MS };
    const cursors = new StoreClient(runtime, js, new CursorStore(runtime.link), options);
    const source = { stream: store.results, subject: `${runtime.subjects.root}.>` };
    try {
      return await scanHeads(cursors, source, first, last, PATIENCE_MS);
    } catch (error) {
      if (!isMeshError(error)) throw error;
      runtime.log.debug({ err: error }, "a search reads whole results in place of their headers");
      this.#pausedUntilMs = nowMs() + PAUSE_MS;
      return undefined;
    }
  }

  /** Tests the right, so that its lack is neither logged nor audited as a denial. */
  async #mayConsume(): Promise<boolean> {
    const { runtime, store } = this.#services;
    const { link } = runtime;
    const pull = [`${link.api}.CONSUMER.MSG.NEXT.${store.results}.none`];
    const refused = await link.refusals.trying(pull, () => refusedAmong(link, pull));
    return refused.size === 0;
  }
}
