import { BoundedSet, isMeshError, type MeshError } from "@plexus/core";
import { ignoring } from "../../base/expected-errors.ts";
import { outageAsNotConnected } from "../jetstream/error.ts";
import type { StreamHistory } from "../jetstream/history.ts";
import type { JetStream } from "../jetstream/jetstream.ts";
import type { Link } from "../connection/link.ts";
import { assertCanPublish, lackingRight } from "../connection/permission-probe.ts";
import { versionMetadata } from "../streams/mesh-version.ts";
import { KeyValueStream, type StoredValue } from "./key-value-stream.ts";

/** A lease's stored value, and the stream sequence of the write that stored it. */
export type LeaseEntry = Pick<StoredValue, "revision" | "value">;

const MAX_GRANTED = 1_000;
const LOOKS = 5; // five short attempts take as long as other broker requests may

/** The lease bucket: on disk, with one record per key and no time to live. Callers that wait for a key are notified of each write. */
export class LeaseStore {
  readonly #link: Link;
  readonly #values: KeyValueStream;
  readonly #granted = new BoundedSet<string>(MAX_GRANTED);

  /** @param js a client with a short timeout, because callers have deadlines and retry */
  constructor(link: Link, js: JetStream, mesh: string) {
    this.#link = link;
    this.#values = new KeyValueStream(link, js, {
      name: `KV_${mesh}-leases`,
      prefix: `$KV.${mesh}-leases.`,
      republishPrefix: `${mesh}.lease.`,
      storage: "file",
      config: {
        description: "Plexus leases: who holds what. Sequences are fencing tokens.",
        get metadata() {
          return versionMetadata(link);
        },
      },
      patienceMs: 0,
    });
  }

  get history(): StreamHistory {
    return this.#values.history;
  }

  /** True in a cluster, where a new subscription reaches some brokers a moment later than others. */
  get clustered(): boolean {
    return this.#link.clustered;
  }

  /** Rejects with `UNAUTHORIZED` if the role may not take a key, before the process waits for it. Undefined if no check is needed. */
  assertCanAcquire(key: string): Promise<void> | undefined {
    const link = this.#link;
    if (!link.refusals.role || this.#granted.has(key)) return undefined;
    return lackingRight(link, link.toBucket(this.#values.subject(key))).then((refusal) => {
      if (refusal) throw refusal;
      return void this.#granted.add(key);
    });
  }

  /** Creates the stream, unless it exists. */
  async make(metadata?: Record<string, string>): Promise<void> {
    await this.#values.make("file", metadata && { metadata });
  }

  /** Makes sure that this user may take a lease, for callers that take it in the background. Throws `UNAUTHORIZED`. */
  async assertPermitted(key: string): Promise<void> {
    await this.read(key).catch(ignoring("NOT_CONNECTED")); // a transient failure says nothing about permissions
    await assertCanPublish(this.#link, [this.#link.toBucket(this.#values.subject(key))]);
    const subscription = this.#values.follow(key, () => undefined);
    await this.#link.refusals.settled();
    subscription.unsubscribe();
    if (subscription.refusal) throw subscription.refusal;
  }

  /** Reads a key from the bucket's leader, never a replica. Returns undefined if the key was never written. */
  read(key: string): Promise<StoredValue | undefined> {
    return outageAsNotConnected(this.#values.read(key));
  }

  /** Like {@link read}, but retries timeouts, for callers that do not retry themselves. */
  look(key: string): Promise<StoredValue | undefined> {
    return patiently(() => this.#values.read(key));
  }

  /** The wall-clock time at the bucket's leader, in ms since the epoch, or NaN if the leader does not report it. */
  async time(): Promise<number> {
    return Date.parse((await this.#values.info())?.ts ?? "");
  }

  /**
   * Writes a record by compare-and-set, with `revision` 0 for a key that was never written. Throws `CONFLICT` if the key has another
   * revision. After `NOT_CONNECTED`, the write may still be applied, now or later.
   * @param value the record, which is empty for a free lease
   * @returns the new revision
   */
  write(key: string, value: Uint8Array, revision: number, timeoutMs: number): Promise<number> {
    const record = value.length === 0 ? undefined : value; // write a removal marker, so that KV tools do not list a free lease
    return outageAsNotConnected(this.#values.write(key, record, { revision, timeoutMs }));
  }

  /** Like {@link keys}, but retries timeouts and does not create the stream. */
  async keysIfAny(prefix: string): Promise<string[]> {
    return (await this.#values.info()) ? patiently(() => this.#values.keys(`${prefix}.>`)) : [];
  }

  /** The keys under a prefix that were ever written. The prefix `a` matches `a.1` and `a.2`. */
  keys(prefix: string): Promise<string[]> {
    return outageAsNotConnected(this.#values.keys(`${prefix}.>`));
  }

  /**
   * Calls `listener` for every write of a key from now on. Writes during a disconnection are missed.
   * @param key may end in a wildcard
   * @param onRefused receives the broker's refusal, and undefined when the subscription is allowed again
   * @returns a function that stops the subscription
   */
  follow(
    key: string,
    listener: (entry: LeaseEntry, key: string) => void,
    onRefused?: (error: MeshError | undefined) => void,
  ): () => void {
    const subscription = this.#values.follow(
      key,
      (entry) => listener(entry, entry.key),
      onRefused === undefined ? {} : { onRefused, onRestored: () => onRefused(undefined) },
    );
    return () => subscription.unsubscribe();
  }
}

/** Retries a request that times out, up to `LOOKS` attempts in all. */
async function patiently<T>(ask: () => Promise<T>): Promise<T> {
  for (let looks = 1; looks < LOOKS; looks++) {
    try {
      return await ask();
    } catch (error) {
      if (!isMeshError(error, "TIMEOUT")) return outageAsNotConnected(Promise.reject(error));
    }
  }
  return outageAsNotConnected(ask());
}
