import {
  ASSISTANT_PREFIX,
  GRAPH_PREFIX,
  escapeKey,
  isMeshError,
  keyBucket,
  personGroup,
  unescapeKey,
} from "@plexus/core";
import { listAll } from "../../transport/jetstream/broker-api.ts";
import { isEncrypted, labelOf } from "../../base/personal-key.ts";
import { readRecord } from "../../data/journals/record.ts";
import { noneWithoutStream } from "../../transport/jetstream/error.ts";
import type { JetStream } from "../../transport/jetstream/jetstream.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { ciphertextIn, decodeState } from "../../transport/stores/state-record.ts";
import { belongsTo } from "../../transport/streams/mesh-streams.ts";
import { Streams } from "../../transport/streams/streams.ts";
import { readSentCommand } from "../../data/partitions/command.ts";
import { ciphertextOf } from "../../data/partitions/encrypted-event.ts";
import { NOT_BEGUN, readCommand } from "../../data/partitions/record.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import { personalOf } from "../../durable/threads/personal-postings.ts";
import { INDEX_PARTITION } from "../../durable/threads/postings.ts";
import { readThreadMessage } from "../../durable/threads/record.ts";
import { threadCiphertext } from "../../durable/threads/reader.ts";

/** A record that is stored under an id. */
export interface Finding {
  readonly kind: "journal" | "entity" | "graph" | "assistant" | "state";
  /** The contract's name. */
  readonly name: string;
  /** The id of the key that encrypts the record. Undefined if the record is in plaintext or cannot be parsed. */
  readonly keyId: string | undefined;
}

/** A message's ciphertext. Undefined if the message is in plaintext, and null if it holds nothing about the id. */
type Content = Uint8Array | undefined | null;

/** A thread that belongs to an id but is stored under another name. */
interface OwnThread {
  readonly entity: string;
  readonly token: string;
  /** The subject of the thread's records. */
  readonly subject: string;
}

const BATCH = 256;
/** The suffix after a schedule's name in the thread ids of its runs. */
const FIRING = /^-\d{8}T\d+Z(?:-manual)?$/;

/** Finds all records that a mesh's streams hold under one id, without contracts. A refused read throws, and is never skipped. */
export class Search {
  readonly #runtime: Runtime;
  readonly #js: JetStream;
  readonly #ask: <T>(request: () => Promise<T>) => Promise<T>;
  readonly #id: string;

  /** @param ask retries a request until the broker answers */
  constructor(
    runtime: Runtime,
    js: JetStream,
    ask: <T>(request: () => Promise<T>) => Promise<T>,
    id: string,
  ) {
    this.#runtime = runtime;
    this.#js = js;
    this.#ask = ask;
    this.#id = id;
  }

  /** The forgettable contracts that have a bucket for keys. */
  async buckets(): Promise<
    { bucket: string; kind: "journal" | "state" | "agent" | "decision"; name: string }[]
  > {
    const { mesh } = this.#runtime.subjects;
    const streams = await this.#streams("$KV.*.key.*");
    return (["journal", "state", "agent", "decision"] as const).flatMap((kind) => {
      const prefix = `KV_${mesh}-${keyBucket(kind, "")}`;
      const names = streams
        .filter((one) => one.startsWith(prefix))
        .map((one) => one.slice(prefix.length));
      return names.map((name) => ({ bucket: keyBucket(kind, name), kind, name }));
    });
  }

  /** The conversations of the user with this id, `<tenant>/<user>` in a tenant, and the runs of these schedules of graphs. */
  async threads(schedules: readonly { name: string; graph: string }[]): Promise<OwnThread[]> {
    const { mesh } = this.#runtime.subjects;
    const owned = `${this.#id.includes("/") ? "" : "/"}${this.#id}/-`;
    const groups = [owned, personGroup(this.#id)].map((group) => escapeKey(group));
    const subjects: string[] = [];
    for (const root of [mesh, `${mesh}.of.*`]) {
      for (const group of groups) {
        const filed = await this.#subjects(`${root}.log.*.*.=o.l.${group}.*`);
        subjects.push(...filed.map((one) => one.replace(`.=o.l.${group}.`, ".")));
      }
      for (const { name, graph } of schedules) {
        const isFiring = (subject: string): boolean => {
          const thread = subject.split(".").at(-1)!;
          return thread.startsWith(name) && FIRING.test(thread.slice(name.length));
        };
        const all = await this.#subjects(`${root}.log.${GRAPH_PREFIX}${graph}.*.*`);
        subjects.push(...all.filter(isFiring));
      }
    }
    return [...new Set(subjects)].map((subject) => {
      const [entity = "", , token = ""] = subject.split(".").slice(-3);
      return { entity, token, subject };
    });
  }

  async *records(threads: readonly OwnThread[]): AsyncGenerator<Finding> {
    const { mesh } = this.#runtime.subjects;
    const token = escapeKey(this.#id);
    yield* this.#look(`${mesh}.journal.*.${token}`, "journal", -2, inJournal);
    yield* this.#look(`${mesh}.state.*.k.${token}`, "state", -3, inState);
    for (const root of [mesh, `${mesh}.of.*`]) {
      // Search commands first, so that one that is executed during the search is then found in the log.
      yield* this.#look(`${root}.cmd.*.*`, "entity", -2, (message) => inCommand(message, this.#id));
      yield* this.#log(`${root}.log.*.*.${token}`);
    }
    for (const { subject } of threads) yield* this.#log(subject);
  }

  /** Purges the outcomes and ratings that an assistant's index for lists holds under a key. */
  async unindex(entity: string, keyId: string): Promise<void> {
    const { mesh } = this.#runtime.subjects;
    for (const root of [mesh, `${mesh}.of.${entity}`]) {
      const subject = `${root}.log.${entity}.${INDEX_PARTITION}.${personalOf(keyId)}`;
      for (const stream of await this.#streams(subject))
        if (await this.#ask(() => this.#js.last(stream, subject)))
          await this.#ask(() => this.#js.purge(stream, subject));
    }
  }

  async *#log(subject: string): AsyncGenerator<Finding> {
    yield* this.#look(subject, "entity", -3, inLog);
    yield* this.#look(`${subject}.s`, "entity", -4, (one) => threadCiphertext(one, true));
  }

  async #subjects(matching: string): Promise<string[]> {
    const found: string[] = [];
    for (const stream of await this.#streams(matching))
      found.push(...(await this.#ask(() => this.#js.subjects(stream, matching))));
    return found;
  }

  /** The projections that the broker keeps: `j.<journal>.<name>` or `e.<entity>.<name>`. */
  async projections(): Promise<string[]> {
    const bucket = `${this.#runtime.subjects.mesh}-journals`;
    const subjects = await this.#ask(() =>
      noneWithoutStream(this.#js.subjects(`KV_${bucket}`, `$KV.${bucket}.>`)),
    );
    const keys = (subjects ?? []).map((subject) => unescapeKey(subject.split(".")[2]!) ?? "");
    return keys.filter((key) => key.startsWith("p.")).map((key) => key.slice(2));
  }

  /** @param nameAt the index of the subject token that names the contract */
  async *#look(
    subject: string,
    kind: Finding["kind"],
    nameAt: number,
    read: (message: StoredMessage) => Content,
  ): AsyncGenerator<Finding> {
    for (const stream of await this.#streams(subject)) {
      for await (const message of this.#messages(stream, subject)) {
        const name = message.subject.split(".").at(nameAt)!;
        let keyId: string | undefined;
        try {
          const content = read(message);
          if (content === null) continue;
          keyId = content && labelOf(content).keyId;
        } catch (error) {
          if (!isMeshError(error)) throw error;
        }
        yield {
          kind: (kind === "entity" && threadsKindOf(name)?.kind) || kind,
          name,
          keyId,
        };
      }
    }
  }

  /** Yields a subject's messages up to the last one that the stream's leader has now. Messages may be removed during the read. */
  async *#messages(stream: string, subject: string): AsyncGenerator<StoredMessage> {
    const js = this.#js;
    const last = await this.#ask(() => js.last(stream, subject));
    if (last === undefined) return;
    for (let next = 1; next <= last.sequence;) {
      const from = next;
      const page = await this.#ask(() => js.page(stream, subject, from, BATCH));
      if (page.length === 0) return;
      yield* page;
      next = page.at(-1)!.sequence + 1;
    }
  }

  /** The mesh's streams for a subject. Each is queried by name, because a stream list omits those that currently have no leader. */
  async #streams(subject: string): Promise<string[]> {
    const { link, subjects } = this.#runtime;
    const found: string[] = [];
    const names = await this.#ask(() => listAll(this.#js, "STREAM.NAMES", { subject }));
    for (const name of names.filter((one) => one.includes(`${subjects.mesh}-`))) {
      const info = await new Streams(link).info(name);
      if (info && belongsTo(subjects.mesh, info)) found.push(name);
    }
    return found;
  }
}

/** The graph or assistant that an entity name stands for, or undefined for an ordinary entity. */
export function threadsKindOf(
  entity: string,
): { kind: "graph" | "assistant"; name: string } | undefined {
  if (entity.startsWith(GRAPH_PREFIX))
    return { kind: "graph", name: entity.slice(GRAPH_PREFIX.length) };
  if (!entity.startsWith(ASSISTANT_PREFIX)) return undefined;
  return { kind: "assistant", name: entity.slice(ASSISTANT_PREFIX.length) };
}

function inJournal({ data }: StoredMessage): Content {
  return ciphertextOf(readRecord(data).events[0]);
}

function inState({ data }: StoredMessage): Content {
  const record = decodeState(data);
  return record.value === undefined ? null : ciphertextIn(record);
}

function inCommand({ data }: StoredMessage, id: string): Content {
  const envelope = readEnvelope(data);
  if (envelope.recipient !== id) return null;
  const { input } = readSentCommand(envelope);
  return isEncrypted(input) ? input : undefined;
}

function inLog(message: StoredMessage): Content {
  try {
    const { events, outcome } = readCommand(message.data);
    if ("error" in outcome && outcome.error.message === NOT_BEGUN) return null;
    return ciphertextOf(events[0]);
  } catch {
    // Threads use the same subjects as commands. The marker of a deleted conversation holds no personal data.
    const isOfAssistant = message.subject.split(".").at(-3)!.startsWith(ASSISTANT_PREFIX);
    if (isOfAssistant && readThreadMessage(message).state === "canceled") return null;
    return threadCiphertext(message, false);
  }
}
