import { setImmediate as nextTurn } from "node:timers/promises";
import {
  MAX_TIMER_MS,
  decodePayload,
  encodePayload,
  isMeshError,
  raceSignal,
  toMs,
  type Duration,
} from "@plexus/core";
import { box, derive, unbox } from "@plexus/core/keys";
import type { Bucket, Entry, Fleet } from "../base/fleet.ts";
import type { CallTime } from "../base/call-time.ts";

/** A cache entry: an encrypted answer, or the claim of the process that is now asking the model. */
type Cached = { readonly value: Uint8Array } | { readonly by: string; readonly forMs: number };

/** Where an answer came from. */
export type CacheOutcome = "hit" | "miss" | "shared";

export interface CacheOptions {
  /** How long an answer stays cached. Default 1 h. */
  readonly ttl?: Duration;
  /** Maximum size of the whole cache on the broker. Default 64 MiB. */
  readonly maxBytes?: number;
}

const MAX_ENTRY_BYTES = 256 * 1024;
const GRACE_MS = 1_000;
const ANSWER = Buffer.from("cached answer");

/**
 * The fleet's answer cache. When several processes want the same answer at once, the first to write a claim under the key asks the model,
 * and the others wait for its answer. A miss costs one write. While the broker is unreachable, nothing is cached.
 *
 * A prompt may quote any confidential contract, so each answer is encrypted with a key that is derived
 * from the request's digest. The broker never gets that digest: only who knows the request can read.
 */
export class Cache {
  readonly #bucket: Bucket;
  readonly #client: string;
  readonly #ttlMs: number;
  /** The model calls that this process has in flight, by cache key. */
  readonly #asking = new Map<string, Promise<unknown>>();
  /** Answers that this process has received and not yet written to the broker. */
  readonly #unwritten = new Map<
    string,
    { readonly answer: unknown; readonly written: Promise<void> }
  >();

  constructor(fleet: Fleet, { ttl = "1h", maxBytes = 64 * 1024 * 1024 }: CacheOptions) {
    this.#client = fleet.client;
    this.#ttlMs = toMs(ttl);
    this.#bucket = fleet.bucket("cache", { storage: "memory", maxBytes });
  }

  /** Returns the cached answer, or else the result of `ask`. A durable call's clock stops while it waits for the broker or other calls. */
  async get<T>(
    key: string,
    ask: () => Promise<T>,
    {
      time,
      signal,
      keeps = () => true,
    }: { time: CallTime; signal: AbortSignal; keeps?: (value: T) => boolean },
  ): Promise<{ readonly value: T; readonly outcome: CacheOutcome }> {
    const resume = time.pause();
    const askNow = (): Promise<T> => {
      resume();
      return ask();
    };
    return this.#get(key, askNow, time, signal, keeps).finally(resume);
  }

  async #get<T>(
    key: string,
    ask: () => Promise<T>,
    time: CallTime,
    signal: AbortSignal,
    keeps: (value: T) => boolean,
  ): Promise<{ readonly value: T; readonly outcome: CacheOutcome }> {
    const forMs = Math.ceil(time.leftMs) + GRACE_MS;
    const following = <V>(other: () => Promise<V>) =>
      time.durable ? other() : time.answering(other);
    for (;;) {
      // Loop until this call has an answer.
      const unwritten = this.#unwritten.get(key);
      if (unwritten !== undefined) return { value: unwritten.answer as T, outcome: "hit" };
      const here = this.#asking.get(key) as Promise<T> | undefined;
      if (here !== undefined) {
        // If the other call fails, ask again: the cause may have been that call's signal or deadline.
        const value = await following(() => raceSignal(here, signal)).catch(() => undefined);
        signal.throwIfAborted();
        if (value !== undefined) return { value, outcome: "shared" };
      }
      const claimed = await this.#claim(key, forMs);
      if (claimed !== false)
        return { value: await this.#ask(key, claimed, forMs, ask, keeps), outcome: "miss" };
      signal.throwIfAborted();
      const entry = await this.#bucket.get(entryName(key)).catch(() => undefined); // after an error, try the claim again
      const found = entry?.value as Cached | undefined;
      if (found === undefined) continue;
      if ("value" in found) return { value: decrypt(key, found.value) as T, outcome: "hit" };
      const awaited = await following(() => this.#await(key, found.forMs, signal)).catch(() =>
        signal.throwIfAborted(),
      );
      if (awaited !== undefined)
        return { value: decrypt(key, awaited.value) as T, outcome: "shared" };
    }
  }

  /** Resolves when every answer is written. */
  async settle(): Promise<void> {
    await Promise.all([...this.#unwritten.values()].map(({ written }) => written));
  }

  /** Claims a key. Returns the claim's revision, undefined if the broker is unreachable, or false if the key is already taken. */
  async #claim(key: string, forMs: number, revision = 0): Promise<number | undefined | false> {
    try {
      // Store the claim's lifetime: if this process dies, the claim expires silently, so the waiting processes must know when.
      const claim: Cached = { by: this.#client, forMs };
      return await this.#bucket.put(entryName(key), claim, { revision, ttl: forMs });
    } catch (error) {
      return isMeshError(error, "CONFLICT") ? false : undefined;
    }
  }

  async #ask<T>(
    key: string,
    first: number | undefined,
    forMs: number,
    ask: () => Promise<T>,
    keeps: (value: T) => boolean,
  ): Promise<T> {
    const asked = ask();
    this.#asking.set(key, asked);
    let claim = first;
    let renewing = Promise.resolve();
    // Keep renewing the claim, because a reasoning model may outlast it.
    const renew = async (): Promise<void> => {
      if (claim !== undefined) claim = (await this.#claim(key, forMs, claim)) || claim;
    };
    const timer = setInterval(() => void (renewing = renew()), Math.min(forMs / 2, MAX_TIMER_MS));
    try {
      await asked.catch(() => undefined);
      clearInterval(timer);
      await renewing;
      const value = await asked;
      if (claim === undefined) return value;
      if (keeps(value)) this.#writeLater(key, value, claim);
      else void this.#write(key, undefined, claim);
      return value;
    } catch (error) {
      if (claim !== undefined) void this.#write(key, undefined, claim);
      throw error;
    } finally {
      this.#asking.delete(key);
    }
  }

  /** Writes the answer in the background, so that the caller does not wait for the broker. */
  #writeLater(key: string, answer: unknown, claim: number): void {
    const written = nextTurn()
      .then(() => {
        const fits = JSON.stringify(answer).length <= MAX_ENTRY_BYTES;
        return fits ? { value: encrypt(key, answer) } : undefined;
      })
      .catch(() => undefined) // an answer that cannot be encoded is not cached
      .then((entry) => this.#write(key, entry, claim));
    this.#unwritten.set(key, {
      answer,
      written: written.finally(() => this.#unwritten.delete(key)),
    });
  }

  /** Replaces the claim with the answer, or deletes the claim if `value` is undefined. */
  async #write(key: string, value: Cached | undefined, claim: number): Promise<void> {
    const ttl = value === undefined ? {} : { ttl: this.#ttlMs };
    // A failure is harmless: either the claim expires, or another process has stored the answer.
    await this.#bucket
      .put(entryName(key), value, { revision: claim, ...ttl })
      .catch(() => undefined);
  }

  /** Waits for another process's answer. Rejects if that process gives up or its claim expires. */
  async #await(
    key: string,
    patienceMs: number,
    signal: AbortSignal,
  ): Promise<{ readonly value: Uint8Array }> {
    const { promise, resolve, reject } = Promise.withResolvers<{ value: Uint8Array }>();
    promise.catch(() => undefined); // the promise may reject before the watch has started
    const gone = (): void => reject(new Error("the process that asked the model got no answer"));
    const timer = setTimeout(gone, Math.min(patienceMs, MAX_TIMER_MS));
    const hear = ({ value }: Entry): void => {
      const found = value as Cached | undefined;
      if (found === undefined) gone();
      else if ("value" in found) resolve(found);
      else timer.refresh();
    };
    const stop = await this.#bucket.watch(hear, entryName(key)).catch(() => undefined);
    try {
      return await raceSignal(promise, signal);
    } finally {
      clearTimeout(timer);
      stop?.();
    }
  }
}

function entryName(digest: string): string {
  return derive(Buffer.from(digest), "name").toString("base64url");
}

function encrypt(digest: string, answer: unknown): Uint8Array {
  return box(derive(Buffer.from(digest), ANSWER), ANSWER, encodePayload(answer));
}

function decrypt(digest: string, boxed: Uint8Array): unknown {
  return decodePayload(unbox(derive(Buffer.from(digest), ANSWER), ANSWER, boxed));
}
