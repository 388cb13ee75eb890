import {
  DiscardPolicy,
  RetentionPolicy,
  StorageType,
  type StreamConfig,
  type StreamInfo,
} from "@nats-io/jetstream";
import { isUnprovisioned } from "../permissions/denial.ts";
import { MeshError, isMeshError, isTransient, sleep } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { StreamHistory } from "../jetstream/history.ts";
import type { JetStream } from "../jetstream/jetstream.ts";
import { direct, type StoredMessage } from "../jetstream/stored-message.ts";
import type { Link, LinkSubscription, OnMessage } from "../connection/link.ts";
import { Streams } from "../streams/streams.ts";
import {
  subscribeWithRetry,
  type RetryingSubscribeOptions,
} from "../connection/retrying-subscription.ts";

/** The names and storage settings of a {@link KeyValueStream}. */
export interface KeyValueSettings {
  /** The stream's name. */
  readonly name: string;
  /** The subject prefix of the keys. */
  readonly prefix: string;
  /** The subject prefix on which the broker republishes accepted writes. Default: writes are not republished. */
  readonly republishPrefix?: string;
  readonly storage: "file" | "memory";
  /** Further settings of the stream. */
  readonly config: Partial<StreamConfig>;
  /** How long to wait for a leaderless cluster when the stream is created. */
  readonly patienceMs?: number;
  /** If false, only {@link KeyValueStream.make} creates the stream, and reads and writes do not. */
  readonly madeByUse?: boolean;
  /** Throws if a stream that exists already cannot be used. */
  readonly validate?: (found: StreamConfig) => void;
}

/** A key's stored value and metadata. */
export interface StoredValue {
  /** The key, escaped as in the subject. */
  readonly key: string;
  readonly value: Uint8Array;
  /** The stream sequence of the write. */
  readonly revision: number;
  /** When the value was stored, in milliseconds since the epoch by the broker's clock. */
  readonly storedAt: number;
  /** True if the message is a removal marker. */
  readonly removed: boolean;
}

/** Options of {@link KeyValueStream.write}. */
export interface WriteOptions {
  /** The revision that the write must replace, or 0 if the key must be absent. Default: write unconditionally. */
  readonly revision?: number | undefined;
  /** The value's time to live, rounded up to whole seconds. Only for in-memory streams. */
  readonly ttlMs?: number | undefined;
  /** How long the broker may take. */
  readonly timeoutMs?: number;
  readonly headers?: Readonly<Record<string, string>>;
}

const API_TIMEOUT_MS = 5_000;
const APPEARING_MS = 2_000; // time for every broker of a cluster to learn of a new stream
const PAUSE_MS = 50;
const OPERATION = "KV-Operation"; // the header that other KV clients use too, with the values DEL and PURGE

/**
 * A stream with one message per key, and compare-and-set by revision. The broker also republishes each accepted write on an ordinary
 * subject, so that watching needs no consumer.
 */
export class KeyValueStream {
  readonly name: string;
  /** Detects lost writes. It tracks individual keys only if the stream is on file and never deletes messages. */
  readonly history: StreamHistory;
  readonly #link: Link;
  readonly #js: JetStream;
  readonly #settings: KeyValueSettings;
  readonly #streams: Streams;
  readonly #onSilence: (() => void) | undefined;
  #made: Promise<unknown> | undefined;
  #existed = false;
  /** True if the stream keeps the last message of each key forever. */
  #lasting = false;

  /** @param onSilence is called when the stream has not answered */
  constructor(link: Link, js: JetStream, settings: KeyValueSettings, onSilence?: () => void) {
    this.name = settings.name;
    this.history = js.history(settings.name);
    this.#link = link;
    this.#js = js;
    this.#settings = settings;
    this.#streams = new Streams(link, API_TIMEOUT_MS, settings.patienceMs);
    this.#onSilence = onSilence;
  }

  /** The subject of a key or key pattern. */
  subject(key: string): string {
    return this.#settings.prefix + key;
  }

  /** Reads a key from the stream's leader. Returns undefined if the key was never written or has expired. */
  async read(key: string): Promise<StoredValue | undefined> {
    const subject = this.subject(key);
    const known = this.history.revisionOf(subject);
    const found = await this.#ask(() => this.#js.last(this.name, subject));
    if ((found?.sequence ?? 0) < known) this.history.suspect();
    return found && this.#valueOf(found);
  }

  /**
   * Writes a value, or a removal marker if `value` is undefined, and resolves with the new revision. Rejects with `CONFLICT` if the key
   * does not have `revision`, `NOT_CONNECTED` if nothing was written, and `TIMEOUT` if the outcome is unknown.
   */
  async write(
    key: string,
    value: Uint8Array | undefined,
    options: WriteOptions = {},
  ): Promise<number> {
    const { revision, ttlMs, timeoutMs } = options;
    const headers: Record<string, string> = { ...options.headers };
    if (value === undefined) headers[OPERATION] ??= "DEL";
    if (ttlMs !== undefined) headers["Nats-TTL"] = `${Math.max(1, Math.ceil(ttlMs / 1_000))}s`;
    const subject = this.subject(key);
    const target = subject.startsWith("$KV.") ? this.#link.toBucket(subject) : subject;
    const known = this.history.revisionOf(subject);
    const written = await this.#ask(() =>
      this.#js.publish(target, value ?? new Uint8Array(0), {
        headers,
        ...(revision === undefined ? {} : { expect: { sequence: revision } }),
        ...(timeoutMs === undefined ? {} : { timeoutMs }),
      }),
    );
    if (written <= known) this.history.suspect();
    if (this.#lasting) this.history.sawKey(subject, written);
    return written;
  }

  /** All keys that have a message in the stream, including removed keys. @param pattern may contain wildcards */
  async keys(pattern = ">"): Promise<string[]> {
    const subjects = await this.#ask(() => this.#js.subjects(this.name, this.subject(pattern)));
    return subjects.map((subject) => subject.slice(this.subject("").length));
  }

  /** The first entry at or after a sequence, read from the stream's leader. @param pattern may contain wildcards */
  async next(from: number, pattern = ">"): Promise<StoredValue | undefined> {
    const found = await this.#ask(() => this.#js.next(this.name, this.subject(pattern), from));
    return found && this.#valueOf(found);
  }

  /** Up to `count` entries from a sequence on, in stream order, read from any replica. */
  async page(from: number, count: number): Promise<StoredValue[]> {
    const all = this.subject(">");
    const found = await this.#ask(() => this.#js.batch(this.name, all, from, count));
    return found.map((message) => this.#valueOf(message));
  }

  /** Calls `listener` for every write from now on, except during a disconnection. @param pattern may contain wildcards */
  follow(
    pattern: string,
    listener: (value: StoredValue) => void,
    options?: RetryingSubscribeOptions,
  ): LinkSubscription {
    let last = 0;
    const onMessage: OnMessage = (data, _subject, _reply, headers) => {
      if (!headers?.last("Nats-Sequence")) return; // not a republished write, but another program's message
      const message = direct(data, headers);
      if (message.sequence <= last) this.history.suspect();
      last = message.sequence;
      listener(this.#valueOf(message));
    };
    const subject = `${this.#settings.republishPrefix}${pattern}`;
    return options?.onRestored
      ? subscribeWithRetry(this.#link, subject, onMessage, options)
      : this.#link.subscribe(subject, onMessage, options);
  }

  /** Creates the stream unless it exists, and returns its info. An existing stream keeps its settings. */
  async make(storage = this.#settings.storage, more?: Partial<StreamConfig>): Promise<StreamInfo> {
    this.#streams.assertJetStream();
    const { republishPrefix, config, validate } = this.#settings;
    const all = this.subject(">");
    const made = await this.#streams.make({
      name: this.name,
      subjects: [all],
      retention: RetentionPolicy.Limits,
      max_msgs_per_subject: 1,
      // Start sequences at the clock, so that revisions keep rising even if the stream is lost and recreated. Overtaking the clock would
      // take a sustained thousand writes a second.
      ...(republishPrefix === undefined
        ? {}
        : { first_seq: Date.now(), republish: { src: all, dest: `${republishPrefix}>` } }),
      ...(storage === "memory"
        ? { storage: StorageType.Memory, discard: DiscardPolicy.Old, allow_msg_ttl: true }
        : // A stream that never deletes a key lets `history` detect lost writes.
          {
            storage: StorageType.File,
            discard: DiscardPolicy.New,
            deny_delete: true,
            deny_purge: true,
          }),
      allow_direct: false, // a replica may be behind
      ...config,
      ...more,
    });
    validate?.(made.config);
    const { deny_delete, discard } = made.config;
    this.#lasting = deny_delete && discard === DiscardPolicy.New;
    return made;
  }

  /** The stream's info, or undefined if it does not exist. */
  info(): Promise<StreamInfo | undefined> {
    return this.#streams.info(this.name);
  }

  /** Runs a request. If the stream is gone, as an in-memory stream is after a broker restart, recreates it and retries. */
  async #ask<T>(request: () => Promise<T>): Promise<T> {
    const patient = this.#link.clustered && this.#settings.patienceMs !== 0;
    const untilMs = patient ? nowMs() + APPEARING_MS : 0;
    try {
      for (let again = false; ; again = true) {
        await this.#open();
        try {
          return await request();
        } catch (error) {
          const unsent = isMeshError(error, "NOT_CONNECTED") && this.#link.connected;
          if (!unsent || (again && nowMs() >= untilMs)) throw error;
          this.#made = undefined;
          if (again) await sleep(PAUSE_MS);
        }
      }
    } catch (error) {
      if (isTransient(error)) this.#onSilence?.();
      throw error;
    }
  }

  async #open(): Promise<void> {
    if (this.#settings.madeByUse === false) return;
    const made = (this.#made ??= this.make());
    try {
      await made;
      this.#existed = true;
    } catch (error) {
      if (this.#made === made) this.#made = undefined;
      if (!this.#existed || !isUnprovisioned(error)) throw error;
      // The broker has lost the stream, and the admin process may be about to recreate it, so make the error retryable.
      throw new MeshError("NOT_CONNECTED", error.message, { cause: error });
    }
  }

  #valueOf(message: StoredMessage): StoredValue {
    const { subject, data: value, sequence: revision, storedAt } = message;
    const key = subject.slice(this.subject("").length);
    if (this.#lasting) this.history.sawKey(subject, revision, storedAt);
    return { key, value, revision, storedAt, removed: message.header(OPERATION) !== undefined };
  }
}
