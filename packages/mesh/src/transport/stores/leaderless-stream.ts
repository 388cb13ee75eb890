import { setTimeout as sleep } from "node:timers/promises";
import { unlessConflict } from "../../base/expected-errors.ts";
import { nowMs } from "../../base/clock.ts";
import type { Logger } from "../../base/log.ts";
import type { JetStream } from "../jetstream/jetstream.ts";
import { KeyValueStream, type KeyValueSettings } from "./key-value-stream.ts";
import { LeaseStore } from "./lease-store.ts";
import type { StoreContext } from "./store-context.ts";
import type { Link } from "../connection/link.ts";
import { Streams } from "../streams/streams.ts";

const LEADERLESS_MS = 15_000; // an election takes 4 to 9 s
const LOOK_AGAIN_MS = 1_000;
const API_TIMEOUT_MS = 2_000;
const GIVE_UP_MS = 60_000; // the next process that finds the stream silent starts a new watch

/**
 * Recreates an in-memory stream that a cluster has left permanently without a leader. Killed brokers lose their copy, and nats-server
 * (2.15) elects none of them while another copy may be newer, and does not always elect the broker that has that copy. So the stream
 * is recreated after most of its brokers were killed. Its contents are lost, as when a single broker restarts.
 */
export class Leaderless {
  readonly #link: Link;
  readonly #stream: string;
  readonly #make: () => Promise<unknown>;
  readonly #log: Logger;
  readonly #streams: Streams;
  readonly #claims: LeaseStore;
  #watching = false;

  /** @param make recreates the stream */
  constructor(
    { link, subjects, log }: StoreContext,
    js: JetStream,
    stream: string,
    make: () => Promise<unknown>,
  ) {
    this.#link = link;
    this.#stream = stream;
    this.#make = make;
    this.#log = log;
    this.#streams = new Streams(link, API_TIMEOUT_MS, 0);
    this.#claims = new LeaseStore(link, js, subjects.mesh);
  }

  /** Called when the stream does not answer. Starts watching it in the background. */
  suspect(): void {
    if (this.#link.refusals.role) return; // with roles, the admin process looks after the streams
    if (this.#watching || !this.#link.clustered || !this.#link.connected) return;
    this.#watching = true;
    void this.#watch().finally(() => {
      this.#watching = false;
    });
  }

  async #watch(): Promise<void> {
    const giveUpAt = nowMs() + GIVE_UP_MS;
    let since = Infinity;
    let made: string | undefined;
    while (this.#link.connected && nowMs() < giveUpAt) {
      // Poll the stream's leader, one request at a time.
      const info = await this.#streams.info(this.#stream).catch(() => null);
      if (info === undefined || info?.cluster?.leader) return;
      if (info === null || info.created !== made) since = nowMs(); // restart the wait: the stream is new, or the cluster has no leader
      made = info?.created;
      const lost = made !== undefined && nowMs() - since >= LEADERLESS_MS;
      if (lost && (await this.#tryToMakeAnew(made!))) return;
      await sleep(LOOK_AGAIN_MS, undefined, { ref: false });
    }
  }

  /** Recreates the stream. Returns false if the cluster could not do that yet. */
  async #tryToMakeAnew(made: string): Promise<boolean> {
    try {
      await this.#makeAnew(made);
      return true;
    } catch (error) {
      this.#log.warn({ err: error, stream: this.#stream }, "not made anew yet, trying again");
      return false;
    }
  }

  /** Claims the job through a lease key, so that only one process deletes the stream. Others might delete the recreated one. */
  async #makeAnew(made: string): Promise<void> {
    const key = `anew.${this.#stream}`;
    const value = Buffer.from(made);
    const claimed = await this.#claims.read(key);
    const fresh = Date.now() - (claimed?.storedAt ?? 0) < GIVE_UP_MS;
    if (claimed && fresh && value.equals(claimed.value)) return;
    const claiming = this.#claims.write(key, value, claimed?.revision ?? 0, API_TIMEOUT_MS);
    if (!(await unlessConflict(claiming))) return;
    const stream = this.#stream;
    this.#log.error(
      { stream },
      "brokers have lost a stream in memory and elect no leader: made anew",
    );
    await this.#streams.remove(stream);
    await this.#make();
  }
}

/** Opens a key-value stream. An in-memory stream is recreated if its cluster leaves it without a leader. */
export function openValues(
  context: StoreContext,
  js: JetStream,
  settings: KeyValueSettings,
): KeyValueStream {
  if (settings.storage === "file") return new KeyValueStream(context.link, js, settings);
  const values = new KeyValueStream(context.link, js, settings, () => leaderless.suspect());
  const leaderless = new Leaderless(context, js, values.name, () => values.make());
  return values;
}
