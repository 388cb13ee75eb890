import type { ConsumerInfo, StreamConfig, StreamInfo } from "@nats-io/jetstream";
import {
  MsgHdrsImpl,
  RequestError,
  createInbox,
  type Msg,
  type MsgHdrs,
} from "@nats-io/transport-node";
import { MeshError, createSubjects, isMeshError, raceSignal, retrying, sleep } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { getMessage, listAll, readList, type BrokerApi } from "../jetstream/broker-api.ts";
import { denialIn, unauthorized } from "../permissions/denial.ts";
import { Link, type LinkOptions } from "../connection/link.ts";
import { apiAnswer, isNoMessage, isNoStream } from "../jetstream/error.ts";
import { assertJetStream } from "../jetstream/require-jetstream.ts";
import type { ApiMessage } from "../jetstream/stored-message.ts";
import { CURSOR } from "../stores/cursor-store.ts";
import { belongsTo } from "../streams/mesh-streams.ts";
import { surveyStreams } from "../streams/stream-list.ts";
import { Streams } from "../streams/streams.ts";
import type { TailMessage } from "./folder.ts";

/** Where the broker is, and as whom to log in. */
export type BrokerAccess = Omit<LinkOptions, "name">;

export const SILENCE_MS = 30_000;
/** How many writes a restore has in flight. */
export const AT_ONCE = 256;
/** How long a request is repeated while nothing listens. A broker of a cluster may name a subject before the others know of it. */
const UNROUTED_MS = 10_000;
const AGAIN_MS = 25;
/** The timeout of a read that is repeated. A list takes 4 s if a broker does not answer. */
const READ_MS = 10_000;

/** The error for a transfer in which the broker has been silent for `SILENCE_MS`. */
export function stoppedSending(what: string): MeshError {
  return new MeshError("TIMEOUT", `The broker has stopped sending ${what}.`);
}

/**
 * A connection for backup and restore that does not join the mesh. It handles messages in their stored form, and so needs none of the
 * mesh's keys. All its operations fail when the connection breaks, because chunks may be lost then.
 */
export class BackupConnection implements AsyncDisposable {
  readonly link: Link;
  readonly mesh: string;
  readonly streams: Streams;
  readonly signal: AbortSignal;
  readonly #inbox: string;
  /** Repeats requests that only read, because a cluster drops or refuses them during an election. */
  readonly #reads: BrokerApi = {
    api: (name, body) =>
      retrying(() => this.api(name, body, READ_MS), {
        when: isUnanswered,
        forMs: SILENCE_MS,
        pause: AGAIN_MS,
        signal: this.signal,
      }),
  };

  private constructor(link: Link, mesh: string, inbox: string, signal: AbortSignal) {
    this.link = link;
    this.mesh = link.mesh = mesh;
    this.streams = new Streams(link);
    this.signal = signal;
    this.#inbox = inbox;
  }

  static async open(
    mesh: string,
    access: BrokerAccess,
    signal?: AbortSignal,
  ): Promise<BackupConnection> {
    const broken = new AbortController();
    const inboxPrefix = createSubjects(mesh, access.inboxPrefix).inbox("backup");
    const link = await Link.open(
      { ...access, inboxPrefix, name: "plexus-backup" },
      {
        lost: () => broken.abort(new MeshError("NOT_CONNECTED", "The broker has gone away.")),
        restored: () => undefined,
        error: () => undefined,
      },
    );
    try {
      await assertJetStream(link);
    } catch (error) {
      await link.close();
      throw error;
    }
    const ended = AbortSignal.any([broken.signal, ...(signal ? [signal] : [])]);
    return new BackupConnection(link, mesh, inboxPrefix, ended);
  }

  newInbox(): string {
    return createInbox(this.#inbox);
  }

  get version(): string {
    return this.link.connection.info?.version ?? "unknown";
  }

  /** Sends a request, and resolves with the answer as text. */
  async request(
    subject: string,
    data: Uint8Array | string,
    options: { headers?: MsgHdrs; timeout?: number } = {},
  ): Promise<string> {
    for (const giveUpAt = nowMs() + UNROUTED_MS; ; await sleep(AGAIN_MS)) {
      this.signal.throwIfAborted();
      const asked = this.link.connection.request(subject, data, {
        timeout: SILENCE_MS,
        ...options,
      });
      try {
        return (await raceSignal(asked, this.signal)).string();
      } catch (cause) {
        this.signal.throwIfAborted();
        const isUnrouted = cause instanceof RequestError && cause.isNoResponders();
        if (!isUnrouted || nowMs() > giveUpAt) throw explained(subject, cause);
      }
    }
  }

  /** Stores a message, and resolves with the broker's confirmation. */
  async store({ subject, headers, data }: Omit<TailMessage, "sequence">) {
    const options =
      headers.length === 0 ? {} : { headers: MsgHdrsImpl.fromRecord(Object.fromEntries(headers)) };
    const target = subject.startsWith("$KV.") ? this.link.toBucket(subject) : subject;
    const answer = await this.request(target, Buffer.from(data, "base64"), options);
    return apiAnswer(`Restoring ${subject}`, answer) as { seq: number; duplicate?: true };
  }

  /** Uses up sequences of a stream: stores an empty placeholder with each list of headers, and purges them. */
  async skip({ name, subjects }: StreamConfig, each: TailMessage["headers"][]): Promise<void> {
    const subject = subjects.at(-1)!.replaceAll(/[*>]/g, "=restored");
    await Promise.all(each.map((headers) => this.store({ subject, headers, data: "" })));
    await this.api(`STREAM.PURGE.${name}`, { filter: subject });
  }

  /** A stream's durable consumers. Waits for those that have no leader just now. */
  async durableConsumers(stream: string): Promise<ConsumerInfo[]> {
    for (const giveUpAt = nowMs() + SILENCE_MS; ; await sleep(AGAIN_MS)) {
      const names = await listAll(this.#reads, `CONSUMER.NAMES.${stream}`);
      if (names.every((name) => CURSOR.test(name))) return [];
      const { found: all } = await readList<ConsumerInfo>(this.#reads, `CONSUMER.LIST.${stream}`);
      const settled = all.filter((one) => !isDurable(one) || !one.cluster || one.cluster.leader);
      const known = new Set(settled.map(({ name }) => name));
      const silent = names.filter((name) => !known.has(name) && !CURSOR.test(name));
      if (silent.length === 0) return settled.filter(isDurable);
      if (nowMs() < giveUpAt) continue;
      const text = `No broker answers for these consumers of ${stream}: ${silent.join(", ")}. Start the brokers that hold them, or delete those that you do not need.`;
      throw new MeshError("TIMEOUT", text);
    }
  }

  /** Calls the JetStream API, and throws if the answer is an error. */
  async api<T>(name: string, body: object = {}, timeout = SILENCE_MS): Promise<T> {
    const text = await this.request(`${this.link.api}.${name}`, JSON.stringify(body), { timeout });
    return apiAnswer(name, text) as T;
  }

  /** Reads a message from the stream's leader. Returns undefined if there is none. */
  message(stream: string, query: object): Promise<ApiMessage | undefined> {
    return getMessage(this.#reads, stream, query);
  }

  /** Throws `CONFLICT` if the stream is gone. */
  async info(stream: string, subjects?: string): Promise<StreamInfo> {
    const found = await raceSignal(this.streams.info(stream, subjects), this.signal);
    if (found) return found;
    throw new MeshError("CONFLICT", `Stream ${stream} was deleted meanwhile.`);
  }

  /** Yields the messages that arrive at a new inbox, after `ask` has requested them. Throws `TIMEOUT` after `silenceMs` of silence. */
  async *answers(
    what: string,
    ask: (inbox: string) => unknown,
    silenceMs = SILENCE_MS,
  ): AsyncGenerator<Msg, void> {
    const inbox = this.newInbox();
    const subscription = this.link.connection.subscribe(inbox);
    const arriving = subscription[Symbol.asyncIterator]();
    try {
      await ask(inbox);
      for (;;) {
        const silent = new AbortController();
        const timer = setTimeout(() => silent.abort(stoppedSending(what)), silenceMs);
        const next = await raceSignal(
          arriving.next().catch((cause: unknown) => Promise.reject(explained(inbox, cause))),
          AbortSignal.any([this.signal, silent.signal]),
        ).finally(() => clearTimeout(timer));
        if (next.done) throw new MeshError("NOT_CONNECTED", stoppedSending(what).message);
        yield next.value;
      }
    } finally {
      subscription.unsubscribe();
    }
  }

  /** The mesh's streams, and the names of unresponsive streams that may belong to it. */
  async list(): Promise<{ streams: StreamInfo[]; silent: string[] }> {
    const { found, silent } = await surveyStreams(this.#reads, this.mesh);
    const own = found.filter((one) => belongsTo(this.mesh, one));
    const isLed = ({ cluster }: StreamInfo) => !this.link.clustered || cluster?.leader;
    const leaderless = own.filter((one) => !isLed(one)).map(({ config }) => config.name);
    return { streams: own.filter(isLed), silent: [...silent, ...leaderless] };
  }

  /** All streams of the mesh. Waits for those that have no leader just now. */
  async own(): Promise<StreamInfo[]> {
    const { streams, silent } = await this.list();
    for (const name of silent) {
      const found = await raceSignal(this.streams.info(name), this.signal);
      if (found && belongsTo(this.mesh, found)) streams.push(found);
    }
    return streams;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.link.close();
  }
}

function isDurable({ config }: ConsumerInfo): boolean {
  return config.durable_name !== undefined;
}

function isUnanswered(error: unknown): boolean {
  return isMeshError(error, "NOT_CONNECTED") && !isNoMessage(error) && !isNoStream(error);
}

function explained(subject: string, cause: unknown): MeshError {
  if (isMeshError(cause)) return cause;
  const denial = denialIn(cause);
  if (denial) {
    const { message, details } = unauthorized(denial, cause);
    const text = `${message} Backing up and restoring take the credentials of an admin.`;
    return new MeshError("UNAUTHORIZED", text, { cause, details });
  }
  const text = `The broker has not answered on ${subject}: ${(cause as Error).message}.`;
  return new MeshError("NOT_CONNECTED", text, { cause });
}
