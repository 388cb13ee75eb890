import type { StreamInfo } from "@nats-io/jetstream";
import { isMeshError, type Subjects } from "@plexus/core";
import type { CellFamily } from "../../base/metrics/histogram.ts";
import type { Logger } from "../../base/log.ts";
import type { Link, LinkSubscription } from "../connection/link.ts";
import type { Listing } from "../jetstream/broker-api.ts";
import { UNCUT, isBeingPruned } from "./audit-prune.ts";
import { belongsTo } from "./mesh-streams.ts";
import { replicated, shortages, type ShortStream } from "./replicas.ts";
import { LIST_MS } from "./stream-list.ts";
import { Streams, tooFewNodes } from "./streams.ts";

const SOON_MS = 1_000;
const AGAIN_MS = 1_000; // the first pause between checks of the streams' replica counts; doubles after each check
const MAX_AGAIN_MS = 10_000; // the longest interval while streams lack replicas
const PERIOD_MS = 120_000;
const MOST_NAMED = 20; // how many streams get their own series in the missing-replicas gauge; the others share one

/** The services that a {@link ReplicaRepair} needs from its process. */
export interface ReplicaRepairContext {
  readonly link: Link;
  readonly subjects: Subjects;
  readonly client: string;
  readonly log: Logger;
  /** The gauge of missing replicas, by stream. */
  readonly missing: CellFamily;
}

/**
 * Raises the replica count of streams that were created while the cluster lacked brokers, as soon as it has enough. Each process of a mesh
 * waits for a random time. The first to announce itself does the check, and the others hear that and wait again.
 */
export class ReplicaRepair {
  readonly #context: ReplicaRepairContext;
  readonly #streams: Streams;
  #turns: LinkSubscription | undefined;
  #timer: NodeJS.Timeout | undefined;
  #againMs = AGAIN_MS;
  #looking = false;
  /** True once the warning that the cluster has too few brokers has been logged. */
  #warned = false;
  #ended = false;

  constructor(context: ReplicaRepairContext) {
    this.#context = context;
    this.#streams = new Streams(context.link, LIST_MS, 0);
    this.#wait(SOON_MS);
    void this.#follow();
  }

  close(): void {
    this.#ended = true;
    clearTimeout(this.#timer);
    this.#turns?.unsubscribe();
  }

  /** Schedules an early check whenever a broker joins the cluster or this process reconnects. */
  async #follow(): Promise<void> {
    const { connection } = this.#context.link;
    for await (const status of connection.status()) {
      const grown = status.type === "update" && (status.added?.length ?? 0) > 0;
      if (!grown && status.type !== "reconnect") continue;
      this.#againMs = AGAIN_MS;
      this.#wait(SOON_MS);
    }
    if (!this.#ended && connection !== this.#context.link.connection) void this.#follow();
  }

  #wait(ms: number): void {
    clearTimeout(this.#timer);
    if (this.#ended) return;
    this.#timer = setTimeout(() => this.#propose(), ms * (0.5 + Math.random())).unref();
  }

  #propose(): void {
    const { link, subjects, client } = this.#context;
    this.#wait(PERIOD_MS);
    if (!link.clustered || !link.connected || link.refusals.role) return;
    this.#turns ??= link.subscribe(subjects.replicas, (data) => this.#handleTurn(data));
    link.publish(subjects.replicas, Buffer.from(client));
  }

  #handleTurn(data: Uint8Array): void {
    if (Buffer.from(data).toString() === this.#context.client) void this.#look();
    else if (!this.#looking) {
      this.#show([]); // clear this process's gauge, because the process that checks the replicas reports it
      this.#wait(PERIOD_MS);
    }
  }

  async #look(): Promise<void> {
    if (this.#looking || this.#ended) return;
    this.#looking = true;
    try {
      const short = shortages(await this.#own());
      this.#show(short);
      for (const { stream, replicas, wanted } of short)
        if (replicas < wanted) await this.#raise(stream, wanted); // one stream at a time
      // Check again even if nothing is short: brokers may be lost, and new streams may appear.
      this.#lookAgain(short.length > 0 ? MAX_AGAIN_MS : PERIOD_MS);
    } catch (error) {
      this.#failed(error);
    } finally {
      this.#looking = false;
    }
  }

  async #own(): Promise<Listing<StreamInfo>> {
    const { mesh } = this.#context.subjects;
    const lists = [];
    for (const subject of [`${mesh}.>`, "$KV.>", "$O.>"])
      lists.push(await this.#streams.survey(subject));
    return {
      found: lists.flatMap(({ found }) => found).filter((info) => belongsTo(mesh, info)),
      silent: lists.flatMap(({ silent }) => silent),
    };
  }

  async #raise(stream: string, wanted: number): Promise<void> {
    if (this.#ended) return;
    try {
      const config = (await this.#streams.info(stream))?.config; // read again, since a prune may have changed the config
      if (config === undefined) return;
      // End a running prune first, or the trail's new replicas would stay empty for a while and still serve readers.
      if (isBeingPruned(this.#context.subjects.mesh, config))
        await this.#streams.update(stream, UNCUT);
      await this.#streams.update(stream, replicated(wanted, config.metadata));
      this.#context.log.info(
        { stream, replicas: wanted },
        "the cluster has enough brokers: replicas raised",
      );
    } catch (error) {
      if (!tooFewNodes((error as Error).cause)) throw error;
      if (this.#warned) return;
      this.#warned = true;
      this.#context.log.warn(
        { stream, wanted },
        "streams have too few replicas: until the cluster has more brokers, the loss of one more can lose these streams",
      );
    }
  }

  #lookAgain(maxMs: number): void {
    this.#againMs = Math.min(this.#againMs, maxMs);
    this.#wait(this.#againMs);
    this.#againMs *= 2;
  }

  #failed(error: unknown): void {
    const { log } = this.#context;
    if (isMeshError(error, "UNAUTHORIZED")) {
      log.info({ err: error }, "this process may not raise the replicas of streams");
      return this.close(); // other processes may have the permission
    }
    log.debug({ err: error }, "replicas of streams not looked after yet");
    this.#lookAgain(MAX_AGAIN_MS);
  }

  #show(short: readonly ShortStream[]): void {
    const { missing } = this.#context;
    for (const { cell } of missing.cells) cell.value = 0;
    for (const [i, { stream, wanted, current }] of short.entries()) {
      missing.with({ stream: i < MOST_NAMED ? stream : "*" }).value += wanted - current;
    }
  }
}
