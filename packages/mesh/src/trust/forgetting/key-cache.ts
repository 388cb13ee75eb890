import { BoundedMap, MeshError, sleep } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { PersonalKey, keyMissing, newKeyBytes } from "../../base/personal-key.ts";
import { JetStream } from "../../transport/jetstream/jetstream.ts";
import { KeyStore, bytesOf } from "../../transport/stores/key-store.ts";
import { forgotten, type KeyWaitOptions, type PersonalKeys } from "../../runtime/personal-keys.ts";
import { retryUntilDecided } from "../../runtime/retry-until-decided.ts";
import type { Runtime } from "../../runtime/runtime.ts";

type Known = PersonalKey | "forgotten" | undefined;

const MAX_KEYS = 20_000;
const MAX_BUCKETS = 4_096; // bounded, because bucket names come from stored records
/** The cache's lifetime, and so the longest that a process can keep reading after missing the notice that an id is forgotten. */
const KEEP_MS = 30_000;
const PATIENCE_MS = 30_000;
/** How long a missing key is retried in a cluster, where a stale leader may not know a new key yet. */
const LAGGING_MS = 5_000;
const LAG_MS = 100;

/** One connection's cache of personal encryption keys. */
export class KeyCache implements PersonalKeys {
  readonly #runtime: Runtime;
  readonly #stores = new Map<string, KeyStore>();
  readonly #made = new Set<string>();
  readonly #known = new BoundedMap<string, Promise<Known>>(MAX_KEYS);
  readonly #making = new Map<string, Promise<PersonalKey>>();
  readonly #listeners = new Map<string, Set<(token: string) => void>>();
  #js: JetStream | undefined;
  #timer: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  get js(): JetStream {
    const { link, subjects, client } = this.#runtime;
    return (this.#js ??= new JetStream(link, `${subjects.inbox(client)}.keys`));
  }

  find(bucket: string, token: string, patience?: KeyWaitOptions): Promise<PersonalKey | undefined> {
    return this.ask(() => this.#find(bucket, token), patience);
  }

  reread(
    bucket: string,
    token: string,
    patience?: KeyWaitOptions,
  ): Promise<PersonalKey | undefined> {
    this.#known.delete(`${bucket} ${token}`);
    return this.find(bucket, token, patience);
  }

  ensure(bucket: string, token: string, patience?: KeyWaitOptions): Promise<PersonalKey> {
    const ensure = async (): Promise<PersonalKey> => {
      const found = await this.#find(bucket, token);
      if (found) return found;
      const name = `${bucket} ${token}`;
      const making =
        this.#making.get(name) ??
        this.#make(bucket, token).finally(() => this.#making.delete(name));
      this.#making.set(name, making);
      return making;
    };
    return this.ask(ensure, patience);
  }

  async getOrThrow(bucket: string, token: string, patience?: KeyWaitOptions): Promise<PersonalKey> {
    let untilMs: number | undefined;
    for (;;) {
      const key = await this.find(bucket, token, patience);
      if (key) return key;
      // Ask at least twice, because the first lookup may have started before the key was created.
      if (untilMs !== undefined && nowMs() >= untilMs) throw keyMissing({ bucket, token });
      if (untilMs !== undefined) await sleep(LAG_MS);
      untilMs ??= this.#runtime.link.clustered ? nowMs() + LAGGING_MS : 0;
    }
  }

  onForgotten(bucket: string, listener: (token: string) => void): () => void {
    const listeners = this.#listeners.getOrInsertComputed(bucket, () => new Set()).add(listener);
    return () => listeners.delete(listener);
  }

  /** Evicts an id and rereads it from the broker. A notification alone is not trusted to mark an id as forgotten. */
  async refresh(bucket: string, token: string): Promise<void> {
    this.#known.delete(`${bucket} ${token}`);
    await this.find(bucket, token).catch(() => undefined); // the next use of the key reports the error
  }

  /** Retries a request until the broker answers. */
  ask<T>(request: () => Promise<T>, { untilMs, unneeded }: KeyWaitOptions = {}): Promise<T> {
    return retryUntilDecided(this.#runtime, request, {
      untilMs: untilMs ?? nowMs() + PATIENCE_MS,
      closed: () => this.#closed || unneeded?.() === true,
      reopen: async () => this.#made.clear(),
    });
  }

  connectionLost(): void {
    this.#js?.connectionLost();
    this.#known.clear(); // notifications cannot arrive while disconnected
  }

  connectionRestored(): void {
    this.#known.clear();
  }

  close(): void {
    this.#closed = true;
    clearInterval(this.#timer);
    this.#known.clear();
    this.#js?.close();
  }

  async #find(bucket: string, token: string): Promise<PersonalKey | undefined> {
    const name = `${bucket} ${token}`;
    let reading = this.#known.get(name);
    if (reading === undefined) {
      reading = this.#read(bucket, token);
      this.#known.set(name, reading);
    }
    let known: Known;
    try {
      known = await reading;
    } finally {
      if (known === undefined && this.#known.get(name) === reading) this.#known.delete(name);
    }
    if (known === "forgotten") throw forgotten();
    return known;
  }

  async #read(bucket: string, token: string): Promise<Known> {
    const store = this.#store(bucket);
    const [key, mark] = await Promise.all([store.key(token), store.mark(token)]);
    if (mark === undefined) return key && new PersonalKey(bucket, token, bytesOf(key));
    bytesOf(mark); // throws for a forged tombstone, which must not make the id count as forgotten
    for (const listener of this.#listeners.get(bucket) ?? []) listener(token);
    return "forgotten";
  }

  /** Creates a key and reads it back, because another process may have created one first or forgotten the id in the meantime. */
  async #make(bucket: string, token: string): Promise<PersonalKey> {
    const store = this.#store(bucket);
    if (!this.#made.has(bucket)) await store.make();
    this.#made.add(bucket);
    await store.addKey(token, newKeyBytes());
    this.#known.delete(`${bucket} ${token}`);
    const key = await this.#find(bucket, token);
    if (key) return key;
    throw new MeshError("NOT_CONNECTED", `Bucket ${bucket} does not show a new key yet.`);
  }

  #store(bucket: string): KeyStore {
    let store = this.#stores.get(bucket);
    if (store !== undefined) return store;
    if (this.#stores.size >= MAX_BUCKETS) {
      const text = `A process uses the keys of ${MAX_BUCKETS} forgettable contracts at most.`;
      throw new MeshError("LIMIT_EXCEEDED", text);
    }
    store = new KeyStore(this.#runtime, this.js, bucket);
    store.follow((token) => void this.refresh(bucket, token));
    this.#stores.set(bucket, store);
    this.#timer ??= setInterval(() => this.#known.clear(), KEEP_MS).unref();
    return store;
  }
}
