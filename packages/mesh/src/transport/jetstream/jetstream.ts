import { setImmediate as turn } from "node:timers/promises";
import type { StreamInfo } from "@nats-io/jetstream";
import { isMeshError, MeshError, STORAGE_FULL, subjectMatches } from "@plexus/core";
import { brokerTime } from "./broker-time.ts";
import { CONFIRM_MS, probeSubject, withExpectation, type Expectation } from "./conditions.ts";
import { NOT_FOUND, collectBatch, type Batch } from "./direct-reads.ts";
import { apiAnswer, apiError, isSubjectTaken, saysNoMessage, unknownOutcome } from "./error.ts";
import { lastAtOneMoment, lastPages, type LastSource } from "./last-messages.ts";
import { Histories, type StreamHistory } from "./history.ts";
import type { Link } from "../connection/link.ts";
import { writeInOrder, type Outgoing } from "./ordered-write.ts";
import { ReplicaReads } from "./replica-reads.ts";
import { Requests, type BrokerRequest, type Waiting } from "./requests.ts";
import { direct, opened, stored, type ApiMessage, type StoredMessage } from "./stored-message.ts";
import { allSubjects } from "./subject-pages.ts";

export type { Expectation, Outgoing };

const latin1Slice = Buffer.prototype.latin1Slice;
const NOTHING = new Uint8Array(0);
const S = 0x73; // the letter "s": the third byte of a publish confirmation, {"stream":…, and of no other answer
const MAX_BATCH_BYTES = 4 * 1024 * 1024; // size limit of one batched read, which still returns at least one message

/** A lean JetStream client for the hot path: confirmed publishes and API requests. */
export class JetStream {
  readonly #link: Link;
  readonly #prefix: string;
  readonly #requests: Requests;
  readonly #replicas = new ReplicaReads();
  /** The most messages in one batch. The limit is learned from the broker's refusal of a larger batch. */
  mostInBatch = Infinity;

  /**
   * @param prefix the prefix of the reply subjects, within the client's inbox
   * @param witnessed a pattern for the reply subjects to which other processes also listen
   * @param timeoutMs how long the broker may take for one answer
   */
  constructor(link: Link, prefix: string, witnessed?: string, timeoutMs = CONFIRM_MS) {
    this.#link = link;
    this.#prefix = prefix;
    this.#requests = new Requests(link, prefix, witnessed, timeoutMs, (answer) => {
      this.#isStray(answer); // a late answer may come from a slower second domain
    });
  }

  /**
   * Stores a message and resolves with its sequence. Rejects with `CONFLICT` if the expectation does not hold, `LIMIT_EXCEEDED` if the
   * stream is full, `NOT_CONNECTED` if the message was not sent, and `TIMEOUT` if the outcome is unknown. With a `witness`, the broker
   * answers on that subject, which must match the `witnessed` pattern.
   */
  async publish(
    subject: string,
    data: Uint8Array,
    options: {
      expect?: Expectation | undefined;
      headers?: Readonly<Record<string, string>> | undefined;
      witness?: string | undefined;
      /** How long the broker may take. Default: as for all requests. */
      timeoutMs?: number;
      /** Called if the broker has dropped the message, with the sequence of the one that had its `Nats-Msg-Id` first. */
      onDuplicate?: (sequence: number) => void;
    } = {},
  ): Promise<number> {
    const { expect, witness, timeoutMs } = options;
    const headers = withExpectation(options.headers, expect);
    const bytes = data.length + headerBytes(headers);
    if (bytes > this.#link.maxPayload) {
      throw new MeshError(
        "MESSAGE_TOO_LARGE",
        `${bytes} bytes for ${subject} do not fit the broker's limit of ${this.#link.maxPayload}. Send a reference, or raise max_payload.`,
      );
    }
    if (this.#requests.isFull) await this.#requests.room();
    const onStored = this.#link.onStoring?.(subject, data);
    const request = { subject, data, headers, witness, timeoutMs };
    const confirmed = this.#confirmed(request, data.length, options.onDuplicate);
    if (onStored) confirmed.then(onStored).catch(() => undefined);
    try {
      return await confirmed;
    } catch (error) {
      // A cluster's leader counts uncommitted writes against a subject's limit, even those that it will never commit.
      if (!this.#link.clustered || !isSubjectTaken(error) || (await this.settle(subject)))
        throw error;
      throw unknownOutcome("it was refused for another write, which the cluster has lost");
    }
  }

  /** Waits until no write on a subject is uncommitted. True if the subject holds a message then. Rejects like {@link publish}. */
  settle(subject: string): Promise<boolean> {
    return probeSubject((expect) => this.publish(subject, NOTHING, { expect }));
  }

  /**
   * Stores messages atomically and consecutively, in one stream that allows atomic batches (ADR-50 of NATS). Rejects like {@link publish},
   * and with `INCOMPATIBLE_BROKER` if the broker refuses the batch itself, for example because one of its messages is already stored.
   * @param id a unique id for this attempt, of at most 64 characters
   * @returns the sequence of the last message
   */
  async publishBatch(id: string, messages: readonly Outgoing[]): Promise<number> {
    if (this.#requests.isFull) await this.#requests.room();
    // Only the last message is a request. If an earlier one is denied, the broker reports a retryable "incomplete batch" instead.
    let denied: MeshError | undefined;
    const ignore = this.#link.refusals.listen((to, error) => {
      if (messages.some(({ subject }) => subject === to)) denied = error;
      return denied === error;
    });
    try {
      return await this.#sendBatch(id, messages);
    } catch (error) {
      if (isMeshError(error, "NOT_CONNECTED")) await turn(); // the client reports a refusal later than an answer in the same packet
      throw denied && !isMeshError(error, "TIMEOUT") ? denied : error;
    } finally {
      ignore();
    }
  }

  /**
   * Stores two or more messages in order, stopping at the first that the stream refuses and skipping duplicate ids. The stream must have
   * `allow_batched`, and `orderedAnswers(prefix)` must be the `witnessed` pattern. Rejects like {@link publish}.
   * @returns the last sequence, or false if only some of the messages, or none, were stored
   */
  publishInOrder(id: string, messages: readonly Outgoing[]): Promise<number | false> {
    const way = { link: this.#link, requests: this.#requests };
    return writeInOrder(way, `${this.#prefix}.${id}`, messages, (one) => this.#isStray(one));
  }

  async #sendBatch(id: string, messages: readonly Outgoing[]): Promise<number> {
    const last = messages.length - 1;
    let bytes = 0;
    const { onStoring } = this.#link;
    const listeners = onStoring && messages.map(({ subject, data }) => onStoring(subject, data));
    let sequence = 0;
    for (const [i, { subject, data, headers }] of messages.entries()) {
      bytes += data.length;
      const numbered = { ...headers, "Nats-Batch-Id": id, "Nats-Batch-Sequence": String(i + 1) };
      if (i === last) {
        const commit = { ...numbered, "Nats-Batch-Commit": "1" };
        sequence = await this.#confirmed({ subject, data, headers: commit }, bytes);
      } else if (!this.#link.publish(subject, data, undefined, numbered)) {
        throw new MeshError("NOT_CONNECTED", `${subject}: not sent, there is no broker.`);
      }
    }
    for (const onStored of listeners ?? []) onStored?.();
    return sequence;
  }

  /** The tracker that detects lost writes in a stream, shared by the whole connection. */
  history(stream: string): StreamHistory {
    return Histories.of(this.#link).stream(stream);
  }

  /** Calls the JetStream API. `name` is the part of the subject after `$JS.API.`. */
  api<Answer = Record<string, unknown>>(name: string, body: object): Promise<Answer> {
    return this.#answerTo(name, body).then((text) => apiAnswer(name, text) as Answer);
  }

  /** A stream's settings and state. `total` counts the subjects that match the query's `subjects_filter`. */
  info(stream: string, query: object = {}): Promise<StreamInfo> {
    return this.api(`STREAM.INFO.${stream}`, query);
  }

  #answerTo(name: string, body: object, timeoutMs?: number): Promise<string> {
    return new Promise((resolve, reject) => {
      const waiting: Waiting = {
        bytes: 0,
        part: (answer) => this.#isStray(answer),
        answer: (answer) =>
          resolve(Buffer.from(answer.buffer, answer.byteOffset, answer.length).toString()),
        fail: reject,
      };
      this.#ask(name, body, waiting, timeoutMs);
    });
  }

  /** The last message on a subject, which may hold wildcards, as the stream's leader knows it. */
  async last(
    stream: string,
    subject: string,
    timeoutMs?: number,
  ): Promise<StoredMessage | undefined> {
    return this.#one(subject, await this.#get(stream, { last_by_subj: subject }, timeoutMs));
  }

  /** The first message on a subject, wildcards allowed, from a sequence on. */
  async next(stream: string, subject: string, from: number): Promise<StoredMessage | undefined> {
    return this.#one(subject, await this.#get(stream, { seq: from, next_by_subj: subject }));
  }

  /** The first message on a subject, wildcards allowed, that was stored at a time or later. */
  async since(stream: string, subject: string, time: Date): Promise<StoredMessage | undefined> {
    const query = { start_time: brokerTime(time), next_by_subj: subject };
    return this.#one(subject, await this.#get(stream, query));
  }

  /**
   * Up to `count` messages on a subject, wildcards allowed, from a sequence on. Any replica may answer, and it may return fewer than it
   * has. The result is empty only if that replica has none.
   */
  batch(stream: string, subject: string, from: number, count: number, bytes = MAX_BATCH_BYTES) {
    const query = { seq: from, next_by_subj: subject, batch: count, max_bytes: bytes };
    return this.#several(stream, query, [subject]).then(({ messages }) => messages);
  }

  /** The number of messages on a subject, wildcards allowed, from a sequence on, as any replica knows it. */
  async count(stream: string, subject: string, from: number): Promise<number> {
    const query = { seq: from, next_by_subj: subject, batch: 1 };
    const { messages, left = 0 } = await this.#several(stream, query, [subject]);
    return messages.length + left;
  }

  /** Like {@link batch}, but empty only if the stream's leader has no more either. */
  async page(stream: string, subject: string, from: number, count: number) {
    const batch = await this.batch(stream, subject, from, count);
    const next = batch.length === 0 && (await this.next(stream, subject, from));
    return next ? [next] : batch;
  }

  /** The message at a sequence, from any replica. Undefined if that replica has none there on this subject, wildcards allowed. */
  async at(stream: string, subject: string, sequence: number): Promise<StoredMessage | undefined> {
    const replica = (): Promise<StoredMessage | undefined> => this.#at(stream, sequence);
    const leader = (): Promise<StoredMessage | undefined> => this.#get(stream, { seq: sequence });
    const found = await (this.#link.clustered ? this.#replicas.read(replica, leader) : replica());
    return found && subjectMatches(subject, found.subject) ? this.#one(subject, found) : undefined;
  }

  /** The last messages on a few subjects, wildcards allowed, as one of the stream's replicas knows them at one moment. */
  lastOf(stream: string, subjects: readonly string[]): Promise<StoredMessage[]> {
    return lastAtOneMoment(this.#lastSource(stream), subjects);
  }

  /**
   * The last messages on any number of subjects without wildcards, page by page, with every write that was confirmed before.
   * @param listed those of the subjects that the stream has just listed; a reader of the journal must name them (see {@link lastPages})
   */
  async *lastPages(
    stream: string,
    subjects: readonly string[],
    listed: readonly string[] = [],
  ): AsyncGenerator<StoredMessage[]> {
    const end = this.#link.clustered ? (await this.info(stream)).state.last_seq : undefined;
    for await (const page of lastPages(this.#lastSource(stream), subjects, end, new Set(listed)))
      yield page.messages;
  }

  #lastSource(stream: string): LastSource {
    return {
      replica: (query) => this.#several(stream, query, query.multi_last),
      leader: (subject) => this.last(stream, subject),
    };
  }

  /** The subjects matching a pattern on which a stream holds messages. */
  subjects(stream: string, matching: string): Promise<string[]> {
    return allSubjects(async (offset) => {
      const { state, total } = await this.info(stream, { subjects_filter: matching, offset });
      return { subjects: Object.keys(state.subjects ?? {}), total: total ?? 0 };
    });
  }

  #at(stream: string, sequence: number): Promise<StoredMessage | undefined> {
    const name = `DIRECT.GET.${stream}`;
    return new Promise((resolve, reject) => {
      this.#ask(
        name,
        { seq: sequence },
        {
          bytes: 0,
          part: (data, headers) => headers === undefined && this.#isStray(data),
          answer: (data, headers) => {
            if (headers?.code === 0) resolve(direct(data, headers));
            else if (headers?.code === NOT_FOUND) resolve(undefined);
            else reject(apiError(name, ""));
          },
          fail: reject,
        },
      );
    });
  }

  #one(subject: string, message: StoredMessage | undefined): StoredMessage | undefined {
    const { guard } = this.#link;
    return guard && message ? opened(guard, message, [subject]) : message;
  }

  async #several(stream: string, query: object, asked: readonly string[]): Promise<Batch> {
    const name = `DIRECT.GET.${stream}`;
    const read = (): Promise<Batch> => {
      const outcome = Promise.withResolvers<Batch>();
      const waiting = collectBatch(name, (data) => this.#isStray(data), outcome);
      this.#ask(name, query, waiting);
      return outcome.promise;
    };
    const { guard, clustered } = this.#link;
    const found = await (clustered ? this.#replicas.read(read) : read());
    if (!guard) return found;
    return { ...found, messages: found.messages.map((one) => opened(guard, one, asked)) };
  }

  /** Deletes the messages on a subject, which may contain wildcards, optionally only up to a sequence. Returns how many were deleted. */
  async purge(stream: string, subject: string, upTo?: number): Promise<number> {
    const range = upTo === undefined ? {} : { seq: upTo + 1 };
    const { purged } = await this.api(`STREAM.PURGE.${stream}`, { filter: subject, ...range });
    return purged as number;
  }

  /** Fails all requests in flight, whose outcome is unknown after the connection has broken. */
  connectionLost(): void {
    this.#requests.connectionLost();
  }

  close(): void {
    this.#requests.close();
  }

  #ask(name: string, body: object, waiting: Waiting, timeoutMs?: number): void {
    const data = Buffer.from(JSON.stringify(body));
    this.#requests.send({ subject: `${this.#link.api}.${name}`, data, timeoutMs }, waiting);
  }

  #confirmed(
    request: BrokerRequest,
    bytes: number,
    onDuplicate?: (sequence: number) => void,
  ): Promise<number> {
    return new Promise((resolve, reject) => {
      this.#requests.send(request, {
        bytes,
        part: (answer) => this.#isStray(answer),
        answer: (answer) => {
          const text = latin1(answer);
          const sequence = sequenceIn(text);
          if (sequence === undefined) {
            const most = Number(/batch is too large: (\d+)/.exec(text)?.[1]);
            if (most > 0) this.mostInBatch = most;
            const error = apiError(request.subject, text);
            if (STORAGE_FULL.has(error.details)) this.#link.refusals.countWriteWithoutRoom();
            reject(error);
            return;
          }
          if (onDuplicate && /"duplicate": ?true/.test(text)) onDuplicate(sequence);
          resolve(sequence);
        },
        fail: reject,
      });
    });
  }

  /**
   * True for a confirmation from another JetStream domain that stored the message too, because leaf nodes forwarded it. If that domain is
   * the slower one, its answer can reach a later request that reuses the same id.
   */
  #isStray(answer: Uint8Array): boolean {
    const { keeper, mesh } = this.#link;
    if (keeper === undefined || answer[2] !== S) return false;
    const text = latin1(answer);
    if (keeper === "" && !text.includes('"domain":')) return false;
    if (!text.startsWith('{"stream":') || sequenceIn(text) === undefined) return false;
    const { stream, domain = "" } = JSON.parse(text) as { stream: string; domain?: string };
    if (domain === keeper) return false;
    const where = domain === "" ? "a domain without a name" : `domain ${domain}`;
    const remedy = domain === "" ? "" : ` --js-domain ${domain}`;
    this.#link.reportError(
      new MeshError(
        "INCOMPATIBLE_BROKER",
        `Stream ${stream} in JetStream ${where} stores what mesh ${mesh} keeps in ${keeper || "one without a name"}: tasks may be executed twice. If the mesh belongs in ${where}, restart this process with that PLEXUS_DOMAIN and remove nothing there. Otherwise, once no process uses it and its tasks are saved: nats stream rm ${stream}${remedy}`,
      ),
    );
    return true;
  }

  async #get(
    stream: string,
    query: object,
    timeoutMs?: number,
  ): Promise<StoredMessage | undefined> {
    const name = `STREAM.MSG.GET.${stream}`;
    const text = await this.#answerTo(name, query, timeoutMs);
    return saysNoMessage(text) ? undefined : stored(apiAnswer(name, text)["message"] as ApiMessage);
  }
}

/** True for the broker's answer to a message that it has stored. */
export function isStored(answer: Uint8Array): boolean {
  return sequenceIn(latin1(answer)) !== undefined;
}

/** The sequence in a publish confirmation. Undefined if the publish was refused, or no stream took it. */
function sequenceIn(text: string): number | undefined {
  const at = text.indexOf('"seq":');
  if (at < 0 || text.includes('"error":')) return undefined;
  return Number.parseInt(text.slice(at + 6), 10);
}

function latin1(bytes: Uint8Array): string {
  return latin1Slice.call(bytes);
}

/** The bytes that NATS headers add toward the broker's message size limit. */
export function headerBytes(headers: Readonly<Record<string, string>> | undefined): number {
  if (headers === undefined) return 0;
  let bytes = "NATS/1.0\r\n\r\n".length;
  for (const name in headers) bytes += name.length + Buffer.byteLength(headers[name]!) + 4;
  return bytes;
}
