import { StorageType, type StreamInfo } from "@nats-io/jetstream";
import { fromEnvironment, wrongVariable } from "../../base/environment.ts";
import type { Logger } from "../../base/log.ts";
import { parseSize } from "./size.ts";
import type { StoreUse } from "./store-use.ts";

const VARIABLE = "PLEXUS_MAX_FILE_STORE";
const ANSWER_MS = 2_000;

/** Measures the fullest broker against its `max_file_store`. NATS does not tell clients that limit, so a variable names it. */
export class BrokerStore {
  readonly #log: Logger;
  readonly #settingsUrl: URL | undefined;
  #limit: number;
  #hasWarned = false;

  /**
   * Throws `INVALID_INPUT` if the variable is neither a size nor the URL of a monitoring port.
   * @param limit counts if the variable names none
   */
  constructor(log: Logger, limit = 0) {
    this.#limit = limit;
    this.#log = log;
    const text = fromEnvironment(VARIABLE);
    if (text === undefined || text === "-1") return; // with -1, a broker chooses its own limit
    if (/^https?:/.test(text) && URL.canParse(text)) this.#settingsUrl = new URL("/varz", text);
    else if (parseSize(text)) this.#limit = parseSize(text)!;
    else
      throw wrongVariable(VARIABLE, text, "a size such as 20Gi, or a URL such as http://nats:8222");
  }

  /** Returns one row, or none while the limit is unknown. @param streams all streams of the account, including those of other meshes */
  async use(streams: readonly StreamInfo[]): Promise<StoreUse[]> {
    if (this.#settingsUrl) await this.#readLimit(this.#settingsUrl);
    if (this.#limit <= 0) return [];
    const stored = new Map<string | undefined, number>();
    for (const { config, state, cluster } of streams) {
      if (config.storage !== StorageType.File) continue;
      for (const broker of [cluster?.leader, ...(cluster?.replicas ?? []).map(({ name }) => name)])
        stored.set(broker, (stored.get(broker) ?? 0) + state.bytes);
    }
    const bytes = Math.max(0, ...stored.values());
    return [{ store: "broker", bytes, share: bytes / this.#limit, subjects: 0 }];
  }

  /** Keeps the last known limit while that broker is down. */
  async #readLimit(url: URL): Promise<void> {
    try {
      const answer = await fetch(url, { signal: AbortSignal.timeout(ANSWER_MS) });
      const settings = (await answer.json()) as { jetstream: { config: { max_storage: number } } };
      this.#limit = settings.jetstream.config.max_storage;
      this.#hasWarned = false;
    } catch (err) {
      if (!this.#hasWarned)
        this.#log.warn({ err }, `${url.host} does not tell its limit: set ${VARIABLE} to a size`);
      this.#hasWarned = true;
    }
  }
}
