import {
  DeliverPolicy,
  DiscardPolicy,
  StorageType,
  jetstream,
  type JetStreamClient,
  type JsMsg,
  type StreamInfo,
} from "@nats-io/jetstream";
import { MeshError, isMeshError } from "@plexus/core";
import type { Link } from "../connection/link.ts";
import {
  mayBeTransient,
  outageAsNotConnected,
  isConsumerLimit,
  refusalIn,
  requestError,
} from "../jetstream/error.ts";
import type { JetStream } from "../jetstream/jetstream.ts";
import {
  assertKnownVersion,
  hasCurrentVersion,
  leaseBucketInfo,
  noteMigrated,
  statesVersion,
  versionMetadata,
} from "../streams/mesh-version.ts";
import { assertRestored } from "../jetstream/restore-mark.ts";
import { allowManyConsumers } from "../streams/streams.ts";
import { assertJetStream } from "../jetstream/require-jetstream.ts";
import { KeyValueStream } from "./key-value-stream.ts";
import { Leaderless } from "./leaderless-stream.ts";
import type { StoreContext } from "./store-context.ts";

/** A record's part in the heartbeat of its process. It is stored in headers. */
export interface RecordMarks {
  /** The key of the record whose renewals count for this one too. */
  readonly anchor?: string;
  /** Set on an anchor: the send time by its process's clock, and the serials of the instances whose partition leases it extends. */
  readonly heartbeat?: { readonly sentMs: number; readonly serials: readonly string[] };
}

/** A change in the registry bucket: a record was written, or removed, or it expired. `died` is a removal for a process that is certainly gone. */
export type RegistryChange =
  | (RecordMarks & {
      readonly type: "put";
      readonly key: string;
      readonly value: Uint8Array;
      readonly revision: number;
    })
  | {
      readonly type: "removed" | "expired" | "died";
      readonly key: string;
      readonly revision: number;
      /** Set if the instance has drained and holds no task: when it stopped fetching, by the broker's clock. */
      readonly drainedAt?: number;
    };

const MARKER_TTL_MS = 60_000; // how long a deletion stays visible to watchers that were away
const DIED = "Plexus-Died";
const DRAINED = "Plexus-Drained";
const ANCHOR = "Plexus-Anchor";
const HEARTBEAT = "Plexus-Heartbeat";
const API_TIMEOUT_MS = 5_000;
const NS_PER_MS = 1_000_000;
const BINDING_MS = 1_000; // time allowed between a consumer's creation and its process subscribing
const NO_MEMORY = new Set<unknown>([10_028, 10_113]); // 10113: streams need a size, and no memory is left to assign

/**
 * The registry's key-value bucket: in memory, with one key per instance, each with a time to live. Writes carry the expected revision, so
 * that a renewal in flight can never bring back an instance that has left.
 */
export class RegistryStore {
  readonly #link: Link;
  readonly #mesh: string;
  readonly #values: KeyValueStream;
  readonly #leaderless: Leaderless;
  #storage: StorageType = StorageType.Memory;
  #absence: MeshError | undefined;
  /** The revision that a watch has to reach to have every record that the bucket held when it was last opened. */
  #end = 0;
  #wasOpened = false;

  constructor(context: StoreContext, js: JetStream) {
    const { link, subjects } = context;
    const bucket = `${subjects.mesh}-registry`;
    this.#link = link;
    this.#mesh = subjects.mesh;
    const settings = {
      name: `KV_${bucket}`,
      prefix: `$KV.${bucket}.`,
      storage: "memory",
      config: {
        max_bytes: 0, // no limit, regardless of the size that the user chose for other streams
        discard: DiscardPolicy.New,
        allow_direct: true,
        allow_rollup_hdrs: true,
        allow_msg_ttl: true,
        subject_delete_marker_ttl: MARKER_TTL_MS * NS_PER_MS,
        deny_delete: false,
        deny_purge: false,
      },
      patienceMs: 0,
      madeByUse: false,
    } as const;
    this.#values = new KeyValueStream(link, js, settings, () => this.#leaderless.suspect());
    this.#leaderless = new Leaderless(context, js, settings.name, () => this.#make());
    // Ignore these refusals: another process may be about to create the bucket, and the broker expires an ended watch's consumer.
    const creation = `${link.api}.STREAM.CREATE.${settings.name}`;
    const deletions = `${link.api}.CONSUMER.DELETE.${settings.name}.`;
    link.refusals.listen((to) => to === creation || to.startsWith(deletions));
  }

  get #client(): JetStreamClient {
    return jetstream(this.#link.connection, { apiPrefix: this.#link.api, timeout: API_TIMEOUT_MS });
  }

  /** The error if the bucket is missing and this user may not create it. Undefined if it existed or was not needed. */
  get absence(): MeshError | undefined {
    return this.#absence;
  }

  /** True if this process may write only the records of the agents that it hosts. */
  get limited(): boolean {
    return this.#link.refusals.role !== undefined;
  }

  /** True in a cluster, where a watch can hang on one broker while the others confirm writes. */
  get clustered(): boolean {
    return this.#link.clustered;
  }

  /** True if the bucket is on file, and so survives a restart of the broker. */
  get lasting(): boolean {
    return this.#storage === StorageType.File;
  }

  /**
   * Opens the bucket, and creates it if it is missing. Throws `INCOMPATIBLE_BROKER` if the broker
   * cannot hold it, or if the mesh is newer than this release.
   * @param make if false, a missing bucket is not created
   */
  async open(make = true): Promise<"absent" | "found" | "made"> {
    if (!this.#link.connected) throw new MeshError("NOT_CONNECTED", "There is no broker.");
    await assertJetStream(this.#link);
    await this.#client.jetstreamManager().catch((cause: unknown) => {
      throw requestError("registry", cause, this.#link.connection.info?.version);
    });
    const found = await this.#values.info();
    if (found !== undefined) assertRestored(found);
    const metadata = await this.#checkVersion(found);
    if (make) await allowManyConsumers(this.#link, found);
    this.#absence = undefined;
    this.#end = found !== undefined && this.#link.clustered ? newestRevision(found) : 0;
    if (found !== undefined) this.#storage = found.config.storage;
    else if (make) await this.#make(metadata);
    else return "absent";
    this.#wasOpened = true;
    return found === undefined ? "made" : "found";
  }

  /** Returns the metadata for a new bucket, which states a version only if it was read from disk. */
  async #checkVersion(found: StreamInfo | undefined): Promise<Record<string, string>> {
    const isStated = found !== undefined && statesVersion(found.config);
    // The calls of a running process must not wait for the lease bucket to elect a leader.
    if (!isStated && this.#wasOpened) return {};
    const stating = isStated ? found : await leaseBucketInfo(this.#link, this.#mesh);
    if (typeof stating !== "object") return {};
    assertKnownVersion(this.#mesh, stating.config);
    if (hasCurrentVersion(stating.config)) noteMigrated(this.#link);
    return versionMetadata(this.#link);
  }

  /**
   * Writes a record that lives for `ttlS` seconds, or until it is replaced if `ttlS` is undefined.
   * @param revision the revision to replace; 0 if the key must not exist; undefined to write unconditionally
   * @returns the new revision; throws `CONFLICT` if the key has another revision
   */
  put(
    key: string,
    value: Uint8Array,
    ttlS: number | undefined,
    revision?: number,
    { anchor, heartbeat }: RecordMarks = {},
  ): Promise<number> {
    const ttlMs = ttlS === undefined ? undefined : ttlS * 1_000;
    const headers: Record<string, string> = {};
    if (anchor) headers[ANCHOR] = anchor;
    if (heartbeat) headers[HEARTBEAT] = [heartbeat.sentMs, ...heartbeat.serials].join(" ");
    const options = { revision, ttlMs, timeoutMs: API_TIMEOUT_MS, headers };
    const written = outageAsNotConnected(this.#values.write(key, value, options));
    if (ttlS === undefined) return written;
    return written.catch((error: unknown) => {
      const where = { stops: "record", agent: key.split(".", 1)[0]! } as const;
      if (isMeshError(error)) this.#link.refusals.obstacles.note(where, error);
      throw error;
    });
  }

  /** Removes a record if it still has this revision, or unconditionally if no revision is given. */
  remove(key: string, revision?: number, why?: "died"): Promise<void> {
    return this.#remove(key, revision, why && { [DIED]: "1" });
  }

  /** Adds to the removal of a record that its instance has drained. @param agoMs how long ago it stopped fetching tasks */
  markDrained(key: string, agoMs: number): Promise<void> {
    return this.#remove(key, undefined, { [DRAINED]: String(Math.round(agoMs)) });
  }

  async #remove(key: string, revision?: number, marks?: Record<string, string>): Promise<void> {
    const headers = { "Nats-Rollup": "sub", ...marks };
    const options = { revision, ttlMs: MARKER_TTL_MS, timeoutMs: API_TIMEOUT_MS, headers };
    await outageAsNotConnected(this.#values.write(key, undefined, options));
  }

  /**
   * Watches the bucket: delivers every current record, then calls `synced` once, then delivers every change. `ended` is called if the watch
   * stops by itself. It uses a consumer because buckets created by earlier versions do not republish writes, and a push consumer because
   * the permission to join a mesh does not include pulling.
   * @returns a function that stops the watch
   */
  async watch(on: {
    change(change: RegistryChange): void;
    synced(): void;
    ended(): void;
  }): Promise<() => void> {
    const all = this.#values.subject(">");
    const consumer = await this.#client.consumers
      .getPushConsumer(this.#values.name, {
        deliver_policy: DeliverPolicy.LastPerSubject,
        filter_subjects: all,
      })
      .catch(async (cause: unknown) => {
        if (mayBeTransient(cause)) this.#leaderless.suspect();
        if (isConsumerLimit(cause) && (await this.#sweep().catch(() => false))) {
          throw new MeshError("NOT_CONNECTED", "The registry had too many consumers.", { cause });
        }
        throw requestError("registry", cause);
      });
    // The consumer may be on a replica that is behind. It then has nothing pending, although the leader has more.
    let isBehind = this.#end > 0;
    const end = this.#end;
    let synced = (await consumer.info(true)).num_pending === 0 && !isBehind;
    if (synced) on.synced();
    const callback = (message: JsMsg): void => {
      on.change(changeOf(message, message.subject.slice(all.length - 1)));
      isBehind &&= message.seq < end;
      if (synced || isBehind || message.info.pending > 0) return;
      synced = true;
      on.synced();
    };
    // nats.js starts its heartbeat timer before it subscribes. If that fails, the timer keeps the process alive for ever.
    if (this.#link.closed)
      throw new MeshError("NOT_CONNECTED", "This connection to the mesh is closed.");
    const messages = await consumer.consume({ callback });
    let stopped = false;
    const ended = (): void => {
      if (!stopped) on.ended();
    };
    void messages.closed().then(ended, ended);
    return () => {
      stopped = true;
      void messages.close();
      // Delete the consumer, which the client would leave on the broker for five minutes.
      consumer.delete().catch(() => undefined);
    };
  }

  /** Deletes the consumers of crashed processes. Returns true if there may soon be room for another consumer. */
  async #sweep(): Promise<boolean> {
    const { consumers } = await this.#client.jetstreamManager(false);
    const all = await Array.fromAsync(consumers.list(this.#values.name));
    const unbound = all.filter(({ name, push_bound }) => name.startsWith("oc_") && !push_bound);
    for (const { name, created, ts = created } of unbound) {
      if (Date.parse(ts) - Date.parse(created) < BINDING_MS) continue;
      await consumers.delete(this.#values.name, name).catch((error: unknown) => {
        if (refusalIn(error)?.status !== 404) throw error; // 404 means that another process deleted it first
      });
    }
    return unbound.length > 0;
  }

  /** Creates the bucket in memory, or on file if streams may use no memory, as with the defaults of the NATS Helm chart. */
  async #make(metadata: Record<string, string> = {}): Promise<void> {
    const { config } = await this.#values.make("memory", { metadata }).catch((refusal: unknown) => {
      if (isMeshError(refusal, "UNAUTHORIZED")) throw this.#missing(refusal);
      const noMemory = isMeshError(refusal) && NO_MEMORY.has(refusal.details);
      if (!noMemory) throw refusal;
      return this.#values.make("file", { metadata });
    });
    this.#storage = config.storage;
  }

  #missing(refusal: MeshError): MeshError {
    if (this.#link.refusals.role) return (this.#absence = refusal);
    const { name } = this.#values;
    const text = `The mesh has no registry (stream ${name}): the broker loses it when it restarts. This user may not create it. Allow the users that host agents to publish on ${this.#link.api}.STREAM.CREATE.${name}, or start a process that may.`;
    const { details } = refusal;
    return (this.#absence = new MeshError("UNAUTHORIZED", text, { cause: refusal, details }));
  }
}

/** The revision of the bucket's newest message, or 0 if that may be a removal marker that expires before a watch receives it. */
function newestRevision({ state, ts }: StreamInfo): number {
  const ageMs = (ts === undefined ? Date.now() : Date.parse(ts)) - Date.parse(state.last_ts);
  return state.messages > 0 && ageMs < MARKER_TTL_MS - API_TIMEOUT_MS ? state.last_seq : 0;
}

function changeOf({ data, seq: revision, headers, time }: JsMsg, key: string): RegistryChange {
  const expired = headers?.get("Nats-Marker-Reason") === "MaxAge";
  const operation = expired ? "PURGE" : headers?.get("KV-Operation") || "PUT";
  if (operation === "PUT") {
    const put = { type: "put", key, value: data, revision } as const;
    const [sent, ...serials] = headers?.get(HEARTBEAT).split(" ") ?? [];
    if (Number(sent) > 0) return { ...put, heartbeat: { sentMs: Number(sent), serials } };
    const anchor = headers?.get(ANCHOR);
    return anchor ? { ...put, anchor } : put;
  }
  if (headers?.get(DIED)) return { type: "died", key, revision };
  const agoMs = headers?.get(DRAINED);
  if (agoMs) return { type: "removed", key, revision, drainedAt: time.getTime() - Number(agoMs) };
  return { type: operation === "DEL" ? "removed" : "expired", key, revision };
}
