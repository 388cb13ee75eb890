import {
  jetstreamManager,
  StorageType,
  type ConsumerConfig,
  type ConsumerInfo,
  type JetStreamManager,
  type StreamConfig,
  type StreamInfo,
} from "@nats-io/jetstream";
import { MeshError, isMeshError, retrying, sleep } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { streamCount } from "./account.ts";
import {
  CONSUMER_EXISTS,
  CONSUMER_MISSING,
  mayBeTransient,
  refusalIn,
  requestError,
} from "../jetstream/error.ts";
import { readList, type Listing } from "../jetstream/broker-api.ts";
import { LeaderChanges } from "../jetstream/leader-changes.ts";
import { ReplicaReads } from "../jetstream/replica-reads.ts";
import { denialIn } from "../permissions/denial.ts";
import type { Link } from "../connection/link.ts";
import { adjustConsumerConfig, adjustStreamConfig, refusing } from "./adjust-config.ts";
import { MANY_CONSUMERS, withinAccountLimit } from "./consumer-limit.ts";
import { REPLICAS, replicated } from "./replicas.ts";
import { apiOf, surveyStreams, whole, type ListOptions } from "./stream-list.ts";

const API_TIMEOUT_MS = 10_000; // a cluster places a stream in a second or two, and takes longer after losing a node
/** A cluster that has lost a leader elects another within seconds; on a machine that is busy, too, it takes longer. */
const PATIENCE_MS = 30_000;
const PAUSE_MS = 250;
const SILENT_MS = 1_500; // how long a create request may go unanswered before the stream is looked up
const HEDGING = { firstMs: 300, growth: 2 };
const APPEARING_MS = 5_000;
const PROVISIONING_MS = 1_500; // time for an admin process to reconnect to a restarted broker and recreate in-memory streams
/** Error codes that mean that the cluster has no server for another replica, or that there is no cluster. */
export const TOO_FEW_NODES = new Set([10_005, 10_023, 10_074]);
const TOO_MANY_STREAMS = 10_027;
const STREAM_EXISTS = 10_058;
const STREAM_NOT_FOUND = 10_059;

/**
 * Creates and manages streams and consumers. If the broker times out or its cluster has no leader, a request is retried for half a minute
 * by default. A refusal is not retried.
 */
export class Streams {
  readonly #link: Link;
  readonly #timeoutMs: number;
  readonly #patienceMs: number;

  /**
   * @param timeoutMs how long the broker may take for one request
   * @param patienceMs how long a request is retried; 0 for callers that handle failures themselves
   */
  constructor(link: Link, timeoutMs = API_TIMEOUT_MS, patienceMs = PATIENCE_MS) {
    this.#link = link;
    this.#timeoutMs = timeoutMs;
    this.#patienceMs = patienceMs;
  }

  /**
   * Throws `NOT_CONNECTED` if the broker currently has no JetStream. The error is retryable, like an outage, because JetStream was
   * available when this process connected, or joining the registry would have failed.
   */
  assertJetStream(): void {
    if (!this.#link.connected) throw new MeshError("NOT_CONNECTED", "There is no broker.");
    if (this.#link.mayHaveJetStream) return;
    throw new MeshError(
      "NOT_CONNECTED",
      "The NATS server runs without JetStream, which holds durable work. Start it with -js.",
    );
  }

  /**
   * Creates a stream unless it exists, by default on file, and returns its info. An existing stream keeps its settings. In a cluster a new
   * stream gets three replicas, so that it survives any one node, or one replica if the cluster is smaller.
   * @param exactSize if true, `max_bytes` must not be lowered to fit the broker's limits
   */
  async make(
    config: Partial<StreamConfig> & { name: string },
    exactSize = false,
  ): Promise<StreamInfo> {
    const { name } = config;
    let blind: MeshError | undefined; // set if this user may not read the stream's info
    try {
      const found = await this.info(name);
      await allowManyConsumers(this.#link, found);
      if (found !== undefined) return found;
    } catch (error) {
      if (!isMeshError(error, "UNAUTHORIZED") || this.#link.refusals.role) throw error;
      blind = error;
    }
    try {
      const made = await this.#createOrMeet(config, exactSize);
      if (blind === undefined) LeaderChanges.of(this.#link).add(made);
      return made;
    } catch (refusal) {
      const taken = isExisting(refusal);
      if (blind !== undefined)
        throw taken || isMeshError(refusal, "UNAUTHORIZED") ? blind : refusal;
      // Another process may have created the stream first. A cluster may refuse the creation before it can report the stream.
      const untilMs = nowMs() + (taken ? APPEARING_MS : this.#provisioningMs(config, refusal));
      for (;;) {
        const appeared = await this.info(name);
        if (appeared !== undefined) return appeared;
        if (nowMs() >= untilMs) throw refusal;
        await sleep(PAUSE_MS);
      }
    }
  }

  #provisioningMs({ storage }: Partial<StreamConfig>, refusal: unknown): number {
    const leftToAdmin = this.#link.refusals.role && isMeshError(refusal, "UNAUTHORIZED");
    return leftToAdmin && storage === StorageType.Memory ? PROVISIONING_MS : 0;
  }

  /** Changes settings of a stream. */
  async update(name: string, config: Partial<StreamConfig>): Promise<void> {
    await this.#askAbout(`stream ${name}`, ({ streams }) =>
      withinAccountLimit((limit) => streams.update(name, { ...limit, ...config })),
    );
  }

  /** A stream's info, or undefined if it does not exist. With `subjects`, it includes the message count of each matching subject. */
  async info(name: string, subjects?: string): Promise<StreamInfo | undefined> {
    const options = subjects === undefined ? {} : { subjects_filter: subjects };
    try {
      const info = await this.#ask((manager) =>
        this.#unlessRefused(
          `INFO.${name}`,
          this.#hedged(() => manager.streams.info(name, options)),
        ),
      );
      LeaderChanges.of(this.#link).add(info);
      return info;
    } catch (cause) {
      if (codeOf(cause) === STREAM_NOT_FOUND) return undefined;
      throw this.refused(`stream ${name}`, cause);
    }
  }

  /** True if the stream exists and has a message on a subject, which may contain wildcards. */
  async holds(name: string, subject: string): Promise<boolean> {
    try {
      const query = { last_by_subj: subject };
      return (await this.#ask(({ streams }) => streams.getMessage(name, query))) !== null;
    } catch (cause) {
      if (codeOf(cause) === STREAM_NOT_FOUND) return false;
      throw this.refused(`stream ${name}`, cause);
    }
  }

  /** The streams that have a subject in common with this one. Waits for silent ones of the mesh. */
  async list(subject: string, options?: ListOptions): Promise<StreamInfo[]> {
    if (options?.skipSilent) return (await this.survey(subject)).found;
    return this.#askAbout("list of streams", () => this.#survey(subject).then(whole));
  }

  /** Like {@link list}, but names the mesh's silent streams and does not wait for them. */
  survey(subject: string): Promise<Listing<StreamInfo>> {
    return this.#askAbout("list of streams", () => this.#survey(subject));
  }

  #survey(subject: string): Promise<Listing<StreamInfo>> {
    return surveyStreams(apiOf(this.#link, this.#timeoutMs), this.#link.mesh, subject);
  }

  /** A stream's consumers. Waits for the silent ones that are needed, and leaves the others out. */
  consumers(stream: string, isNeeded = (_name: string) => false): Promise<ConsumerInfo[]> {
    return this.#askAbout(`list of consumers of ${stream}`, async () => {
      const broker = apiOf(this.#link, this.#timeoutMs);
      const { found, silent } = await readList<ConsumerInfo>(broker, `CONSUMER.LIST.${stream}`);
      return whole({ found, silent: silent.filter(isNeeded) });
    });
  }

  /** Creates a consumer, adjusted to the broker's limits. Returns undefined if one of that name exists with other settings. */
  async addConsumer(
    stream: string,
    config: Partial<ConsumerConfig>,
  ): Promise<ConsumerInfo | undefined> {
    try {
      const made = await this.#withinBrokerLimits(config, (manager, fit) =>
        this.#hedged(() => manager.consumers.add(stream, fit)),
      );
      // The server writes its own limit into each consumer.
      if (made.config.max_batch) {
        this.#link.mostAsked = Math.min(this.#link.mostAsked, made.config.max_batch);
      }
      return made;
    } catch (cause) {
      if (CONSUMER_EXISTS.has(codeOf(cause))) return undefined;
      const { durable_name: name, filter_subject: subject = stream } = config; // non-durable consumers have random names
      throw this.refused(name ? `consumer ${name}` : `consumer that reads ${subject}`, cause);
    }
  }

  async updateConsumer(
    stream: string,
    name: string,
    config: Partial<ConsumerConfig>,
  ): Promise<ConsumerInfo> {
    try {
      return await this.#withinBrokerLimits(config, (manager, fit) =>
        manager.consumers.update(stream, name, fit),
      );
    } catch (cause) {
      // A rewind may have just deleted the consumer. The caller's retry finds the new one.
      if (CONSUMER_MISSING.has(codeOf(cause)))
        throw new MeshError("NOT_CONNECTED", `Consumer ${name} is gone.`, {
          cause,
          details: codeOf(cause),
        });
      throw this.refused(`consumer ${name}`, cause);
    }
  }

  /** Deletes a stream. A leaderless stream never confirms its deletion, so a missing answer counts as success. */
  async remove(name: string): Promise<void> {
    const manager = await this.#managing();
    await manager.streams.delete(name).catch((cause: unknown) => {
      if (!mayBeTransient(cause) && codeOf(cause) !== STREAM_NOT_FOUND) throw cause;
    });
  }

  /** Deletes a consumer, if it is there. */
  async deleteConsumer(stream: string, name: string): Promise<void> {
    const manager = await this.#managing();
    await manager.consumers.delete(stream, name).catch(() => undefined);
  }

  /** Converts the failure of a request about a stream or consumer into a mesh error. */
  refused(what: string, cause: unknown): MeshError {
    const denial = denialIn(cause);
    if (denial) return this.#link.refusals.explain(denial, cause);
    return requestError(what, cause, this.#link.connection.info?.version);
  }

  /** Creates a stream and also polls for it, because a cluster may answer only one of two processes that create it at once. */
  async #createOrMeet(
    config: Partial<StreamConfig> & { name: string },
    exactSize: boolean,
  ): Promise<StreamInfo> {
    const settled = new AbortController();
    const met = async (): Promise<StreamInfo> => {
      for (;;) {
        await sleep(SILENT_MS, settled.signal);
        const found = await this.info(config.name).catch(() => undefined);
        if (found !== undefined) return found;
      }
    };
    const meeting = met();
    meeting.catch(() => undefined);
    try {
      return await Promise.race([this.#create(config, exactSize), meeting]);
    } finally {
      settled.abort();
    }
  }

  async #create(
    config: Partial<StreamConfig> & { name: string },
    exactSize: boolean,
  ): Promise<StreamInfo> {
    // Refuse new messages when full even without a size limit, because an operator may set one later.
    let sized = { storage: StorageType.File, allow_direct: true, ...refusing(config), ...config };
    const { streamBytes } = this.#link;
    if (streamBytes !== undefined && (config.max_bytes ?? -1) < 0) {
      sized = { ...sized, max_bytes: streamBytes, ...refusing(sized) };
    }
    const { clustered } = this.#link;
    let num_replicas = clustered ? REPLICAS : 1;
    for (;;) {
      try {
        // The loop tries an adjusted config only if the previous one was refused.
        const asked = {
          ...MANY_CONSUMERS,
          ...sized,
          ...(clustered ? replicated(num_replicas, config.metadata) : { num_replicas }),
        };
        return await this.#ask((manager) =>
          withinAccountLimit((limit) =>
            this.#unlessRefused(
              `CREATE.${config.name}`,
              manager.streams.add({ ...asked, ...limit }),
            ),
          ),
        );
      } catch (cause) {
        if (num_replicas > 1 && tooFewNodes(cause)) num_replicas = 1;
        else {
          const fit = await adjustStreamConfig(this.#link, sized, cause);
          if (fit === undefined || (exactSize && fit.max_bytes !== sized.max_bytes))
            throw await this.#explained(config.name, cause);
          sized = fit;
        }
      }
    }
  }

  /** Converts a refusal into a mesh error, adding the account's stream count if the stream limit is the cause. */
  async #explained(name: string, cause: unknown): Promise<MeshError> {
    const refusal = this.refused(`stream ${name}`, cause);
    if (refusal.details !== TOO_MANY_STREAMS) return refusal;
    const text = `${refusal.message}${await streamCount(this.#link)}`;
    return new MeshError(refusal.code, text, { cause, details: TOO_MANY_STREAMS });
  }

  /** Runs a consumer request, and retries it with lower settings if the broker names a limit. */
  async #withinBrokerLimits<T>(
    config: Partial<ConsumerConfig>,
    ask: (manager: JetStreamManager, fit: Partial<ConsumerConfig>) => Promise<T>,
  ): Promise<T> {
    try {
      return await this.#ask((manager) => ask(manager, config));
    } catch (cause) {
      const fit = adjustConsumerConfig(config, cause);
      if (fit === undefined) throw cause;
      return this.#ask((manager) => ask(manager, fit));
    }
  }

  #askAbout<T>(what: string, ask: (manager: JetStreamManager) => Promise<T>): Promise<T> {
    return this.#ask(ask).catch((cause: unknown) => Promise.reject(this.refused(what, cause)));
  }

  /** Runs a request and retries transient failures. Every request made here must be idempotent. */
  #ask<T>(ask: (manager: JetStreamManager) => Promise<T>): Promise<T> {
    // Each attempt takes the current connection, because the link may have moved to another broker.
    return retrying(() => this.#managing().then(ask), {
      when: (error) => this.#link.connected && mayBeTransient(error),
      forMs: this.#patienceMs,
      pause: PAUSE_MS,
    });
  }

  /** Sends an unanswered request again, because a cluster drops requests during an election. */
  #hedged<T>(request: () => Promise<T>): Promise<T> {
    return this.#link.clustered ? new ReplicaReads(HEDGING).read(request) : request();
  }

  #unlessRefused<T>(about: string, request: Promise<T>): Promise<T> {
    return this.#link.refusals.unlessRefused(`${this.#link.api}.STREAM.${about}`, request);
  }

  #managing(): Promise<JetStreamManager> {
    return managerOf(this.#link, this.#timeoutMs);
  }
}

/** True if the broker has refused as the cluster has no place for another replica just now. */
export function tooFewNodes(cause: unknown): boolean {
  return TOO_FEW_NODES.has(codeOf(cause));
}

function isExisting(refusal: unknown): boolean {
  return refusal instanceof MeshError && refusal.details === STREAM_EXISTS;
}

function codeOf(cause: unknown): number {
  return refusalIn(cause)?.code ?? 0;
}

/** The nats.js client of the JetStream API. @param timeout how long the broker may take for one request, in ms */
export function managerOf({ connection, api }: Link, timeout: number): Promise<JetStreamManager> {
  return jetstreamManager(connection, { apiPrefix: api, timeout, checkAPI: false });
}

/** Changes a stream's settings if this user may, and resolves to whether it did. A refusal is neither logged nor audited. */
export async function tryUpdate(
  link: Link,
  stream: string,
  change: Partial<StreamConfig>,
): Promise<boolean> {
  const { refusals, api } = link;
  if (refusals.role) return false;
  const subject = `${api}.STREAM.UPDATE.${stream}`;
  const ignore = refusals.listen((refused) => refused === subject);
  const update = async (): Promise<boolean> => {
    const [{ status }] = await Promise.allSettled([
      new Streams(link, undefined, 0).update(stream, change),
    ]);
    await refusals.settled();
    return status === "fulfilled";
  };
  return refusals.trying([subject], update).finally(ignore);
}

/** States the limit of consumers on a stream of an earlier release, if the user and account may. */
export async function allowManyConsumers(link: Link, info: StreamInfo | undefined): Promise<void> {
  if (info?.config.max_consumers === -1) await tryUpdate(link, info.config.name, MANY_CONSUMERS);
}
