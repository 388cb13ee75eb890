import { randomBytes } from "node:crypto";
import { AckPolicy, DeliverPolicy, type ConsumerConfig } from "@nats-io/jetstream";
import { MeshError, type From } from "@plexus/core";
import type { Link } from "../connection/link.ts";
import { brokerTime } from "../jetstream/broker-time.ts";
import type { Mark, Place } from "../jetstream/history-evidence.ts";
import type { ConsumerAddress } from "../pulling/pull-requests.ts";
import { restoresIn } from "../jetstream/restore-mark.ts";
import { Streams } from "../streams/streams.ts";

export type { From };

/** A stream's state, as its leader reports it. */
interface Extent {
  /** When the stream was created, which distinguishes it from a recreated stream of the same name. */
  readonly born: string;
  /** The last sequence that the stream has assigned. */
  readonly last: number;
  /** The stream's last message, if it ever had one. */
  readonly end: Mark | undefined;
  readonly replicated: boolean;
  /** True if the stream was restored from a backup. */
  readonly restored: boolean;
}

// Fail fast, because callers retry. A cluster that has just lost a node may place a new consumer there, and a retry picks another.
const API_TIMEOUT_MS = 3_000;
const PATIENCE_MS = 0;
const KEPT_MS = 60_000; // the broker deletes a reader's ephemeral consumer after it has been idle for this long
/** Matches the names of the ephemeral consumers (cursors) through which streams are read in order. */
export const CURSOR = /^c[0-9a-f]{12}$/;
/** A name for a new cursor. It is short, because it is part of each delivery. */
export const cursorName = (): string => `c${randomBytes(6).toString("hex")}`;
export const NS_PER_MS = 1_000_000;

/** Base class for stores whose streams are read in order through cursors. */
export class CursorStore {
  protected readonly streams: Streams;
  protected readonly cursorReplicas: number = 1;

  constructor(link: Link) {
    this.streams = new Streams(link, API_TIMEOUT_MS, PATIENCE_MS);
  }

  async extent(stream: string): Promise<Extent> {
    const info = await this.streams.info(stream);
    if (info === undefined) throw new MeshError("NOT_CONNECTED", `${stream} is gone.`);
    const [sequence, storedAt] = [info.state.last_seq, Date.parse(info.state.last_ts)];
    const end = storedAt > 0 ? { sequence, storedAt } : undefined;
    const [replicated, restored] = [
      info.config.num_replicas > 1,
      restoresIn(info.config).length > 0,
    ];
    return { born: info.created, last: sequence, end, replicated, restored };
  }

  /**
   * Creates an ephemeral consumer for a subject, wildcards allowed, which lives as long as it is read. Returns its address, its start
   * ("new" is resolved to a sequence now), and the number of messages pending on its replica.
   */
  async cursor(
    stream: string,
    subject: string,
    from: From,
    headersOnly = false,
  ): Promise<ConsumerAddress & { readonly from: Place; readonly pending: number }> {
    const name = cursorName();
    const start = await this.start(stream, from);
    const made = await this.streams.addConsumer(stream, {
      name,
      filter_subject: subject,
      ack_policy: AckPolicy.None,
      inactive_threshold: KEPT_MS * NS_PER_MS,
      mem_storage: true,
      ...(headersOnly && { headers_only: true }),
      num_replicas: this.cursorReplicas,
      ...start,
    });
    if (made === undefined) throw new MeshError("CONFLICT", `Cursor ${name} exists.`);
    const timed = typeof from === "object" && "time" in from;
    const begins = timed ? from : { sequence: start.opt_start_seq! };
    return {
      stream,
      consumer: made.name,
      filter: subject,
      broker: this.cursorReplicas === 1 ? made.cluster?.leader : undefined,
      from: begins,
      pending: made.num_pending,
    };
  }

  async endCursor({ stream, consumer }: ConsumerAddress): Promise<void> {
    await this.streams.deleteConsumer(stream, consumer);
  }

  /** The consumer settings for a start. "new" becomes a sequence, so that consumers created one after another start at the same point. */
  protected async start(stream: string, from: From): Promise<Partial<ConsumerConfig>> {
    if (typeof from === "object" && "time" in from) {
      const opt_start_time = brokerTime(from.time);
      return { deliver_policy: DeliverPolicy.StartTime, opt_start_time };
    }
    let opt_start_seq = 1;
    if (from === "new")
      opt_start_seq = ((await this.streams.info(stream))?.state.last_seq ?? 0) + 1;
    else if (from !== "all") opt_start_seq = Math.max(1, from.sequence);
    return { deliver_policy: DeliverPolicy.StartSequence, opt_start_seq };
  }
}
