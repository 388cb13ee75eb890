import { randomBytes } from "node:crypto";
import type { StreamConfig } from "@nats-io/jetstream";
import { backoffMs, isMeshError, toMeshError } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { atTurnEnd } from "../../base/turn-end.ts";
import type { Link } from "../connection/link.ts";
import { getMessage } from "../jetstream/broker-api.ts";
import { unknownOutcome } from "../jetstream/error.ts";
import { withExpectation, type Expectation } from "../jetstream/conditions.ts";
import { headerBytes, type JetStream, type Outgoing } from "../jetstream/jetstream.ts";
import { BrokerDisk } from "./broker-disk.ts";
import { tryUpdate } from "./streams.ts";
import type { WritePace } from "./write-pace.ts";

const MAX_WRITES = 256;
/** A larger message gains little from sharing a flush, and a batch is written to disk twice. */
const MAX_BYTES = 32 * 1024;
const BATCH_HEADER_BYTES = 128;
const PROBED_WRITES = 5;
/** How long writes go singly after a batch has failed. */
const PAUSE = { firstMs: 250, maxMs: 60_000 };
/** Codes that refuse a batch as a whole: batches are disabled, or it is incomplete or too long, or too many are in flight. */
const NO_BATCH = new Set<unknown>([10_174, 10_176, 10_199, 10_210]);
const NOT_STORED = 10_077;

/** The options of one write, as `JetStream.publish` takes them. */
interface WriteOptions {
  readonly expect?: Expectation | undefined;
  readonly headers?: Outgoing["headers"] | undefined;
  /** Called only if the write is sent alone, because the broker answers a batch just once. */
  readonly witness?: () => string;
}

interface Held extends Omit<PromiseWithResolvers<number>, "promise"> {
  readonly subject: string;
  readonly data: Uint8Array;
  readonly options: WriteOptions;
}

/** Enables atomic batches on an existing stream. If this user may not change the stream, it continues with single writes. */
export async function allowBatches(
  link: Link,
  { name, allow_atomic }: StreamConfig,
): Promise<void> {
  if (allow_atomic !== true && BrokerDisk.ofSingle(link))
    await tryUpdate(link, name, { allow_atomic: true });
}

/**
 * Group commit for one process's independent writes to one stream. With `sync_interval: always`, a single broker flushes each message
 * separately. When many writes wait for that, they are sent as one atomic batch, which needs only one flush.
 */
export class GroupCommit {
  readonly #link: Link;
  readonly #js: JetStream;
  readonly #stream: string;
  readonly #held: Held[] = [];
  /** Single writes that the broker has yet to answer. */
  #sent = 0;
  /** True while a batch or a probe is in flight. */
  #isBusy = false;
  #isDue = false;
  #failures = 0;
  #pausedUntilMs = -Infinity;

  constructor(link: Link, js: JetStream, stream: string) {
    this.#stream = stream;
    this.#link = link;
    this.#js = js;
  }

  /** Like `JetStream.publish`. When a batch fails, its writes may reject with `TIMEOUT`, as if their answers were lost. */
  publish(subject: string, data: Uint8Array, options: WriteOptions = {}): Promise<number> {
    if (this.#disk === undefined) return this.#publish(subject, data, options);
    const isAlone = this.#sent === 0 && !this.#isBusy && !this.#isDue;
    if (isAlone) return this.#sendOne(subject, data, options);
    if (!this.#fits(data, options)) return this.#publish(subject, data, options);
    return new Promise((resolve, reject) => {
      this.#held.push({ subject, data, options, resolve, reject });
      this.#sendSoon();
    });
  }

  /** Undefined while all writes go singly. */
  get #disk(): BrokerDisk | undefined {
    const disk = BrokerDisk.ofSingle(this.#link);
    return disk?.pace.pays(this.#most) && nowMs() >= this.#pausedUntilMs ? disk : undefined;
  }

  get #most(): number {
    return Math.min(MAX_WRITES, this.#js.mostInBatch);
  }

  #fits(data: Uint8Array, options: WriteOptions): boolean {
    const bytes =
      data.length +
      headerBytes(withExpectation(options.headers ?? {}, options.expect)) +
      BATCH_HEADER_BYTES;
    return bytes <= Math.min(MAX_BYTES, this.#link.maxPayload);
  }

  /** Sends at the end of the turn, so that the next writes of callers that were just answered join the batch. */
  #sendSoon(): void {
    if (this.#isDue) return;
    this.#isDue = true;
    atTurnEnd(() => {
      this.#isDue = false;
      this.#send();
    });
  }

  /** Writes stay held only while the broker is busy with earlier ones. */
  #send(): void {
    if (this.#isBusy) return;
    const disk = this.#disk;
    const held = this.#held;
    if (!disk?.pace.pays(this.#sent + held.length)) return void this.#sendSingly(held.splice(0));
    if (held.length >= PROBED_WRITES && disk.pace.takeProbe(nowMs()) > 0)
      this.#holdDuring(this.#probe(disk.pace, held.splice(0, PROBED_WRITES)));
    else if (disk.pace.pays(held.length))
      this.#holdDuring(this.#sendBatch(disk, held.splice(0, this.#most)));
  }

  #holdDuring(sending: Promise<void>): void {
    this.#isBusy = true;
    void sending.finally(() => {
      this.#isBusy = false;
      this.#sendSoon();
    });
  }

  /**
   * Sends writes singly, and reads their timestamps. A broker that flushes has done so between any
   * two of them. This process's clock would also count the network, and its own work.
   */
  async #probe(pace: WritePace, writes: readonly Held[]): Promise<void> {
    const read = async (write: Promise<number>) =>
      getMessage(this.#js, this.#stream, { seq: await write });
    const reads = this.#sendSingly(writes).map((write) => read(write).catch(() => undefined));
    const times = (await Promise.all(reads)).flatMap((one) => (one ? msOf(one.time) : []));
    for (let i = 1; i < times.length; i++) pace.stored(Math.abs(times[i]! - times[i - 1]!));
  }

  #sendSingly(writes: readonly Held[]): Promise<number>[] {
    return writes.map(({ subject, data, options, resolve }) => {
      const stored = this.#sendOne(subject, data, options);
      resolve(stored);
      return stored;
    });
  }

  #sendOne(subject: string, data: Uint8Array, options: WriteOptions): Promise<number> {
    const pace = this.#disk?.pace;
    const sentMs = nowMs();
    const stored = this.#publish(subject, data, options);
    const answered = (): void => {
      this.#sent--;
      if (this.#held.length > 0) this.#sendSoon();
    };
    const confirmed = (): void => {
      pace?.confirmed(1, nowMs() - sentMs);
      answered();
    };
    this.#sent++;
    stored.then(confirmed, answered);
    return stored;
  }

  #publish(subject: string, data: Uint8Array, { expect, headers, witness }: WriteOptions) {
    return this.#js.publish(subject, data, { expect, headers, witness: witness?.() });
  }

  async #sendBatch(disk: BrokerDisk, writes: readonly Held[]): Promise<void> {
    if (!(await disk.hasRoom())) this.#pause();
    if (!this.#disk?.pace.pays(writes.length)) return void this.#sendSingly(writes);
    const messages = writes.map(({ subject, data, options }) => ({
      subject,
      data,
      headers: withExpectation(options.headers ?? {}, options.expect)!,
    }));
    try {
      const last = await this.#js.publishBatch(randomBytes(9).toString("base64url"), messages);
      this.#failures = 0;
      for (const [i, { resolve }] of writes.entries()) resolve(last - writes.length + 1 + i);
    } catch (error) {
      if (isSubjectInUse(error, writes)) {
        // The broker does not say which write it has refused, so halve the batch to find it.
        const half = writes.length >> 1;
        await this.#sendBatch(disk, writes.slice(0, half));
        return this.#sendBatch(disk, writes.slice(half));
      }
      this.#pause();
      if (hasStoredNothing(error)) return void this.#sendSingly(writes);
      const why = `it was in a batch that failed (${toMeshError(error).message})`;
      for (const { reject } of writes) reject(unknownOutcome(why));
    }
  }

  #pause(): void {
    this.#pausedUntilMs = nowMs() + backoffMs(PAUSE, ++this.#failures);
  }
}

/**
 * True if a batch was refused because a subject has its only message already, as the result of a
 * canceled task does. The same rule keeps the broker from storing any of these writes twice.
 */
function isSubjectInUse(error: unknown, writes: readonly Held[]): boolean {
  if (!isMeshError(error, "CONFLICT")) return false;
  return error.details === NOT_STORED || writes.every((one) => one.options.expect?.sequence === 0);
}

/** A timestamp of the broker in ms, with the fraction that `Date.parse` drops. */
function msOf(time: string): number {
  return Date.parse(time) + Number(`0.${time.slice("0000-00-00T00:00:00.000".length, -1)}`);
}

/** True for refusals that come before a batch is written. After other errors, such as full storage, part of it may be stored. */
function hasStoredNothing(error: unknown): boolean {
  if (!isMeshError(error)) return false;
  if (error.code === "UNAUTHORIZED" || NO_BATCH.has(error.details)) return true;
  return error.details === NOT_STORED && error.code === "LIMIT_EXCEEDED"; // the stream's own size
}
