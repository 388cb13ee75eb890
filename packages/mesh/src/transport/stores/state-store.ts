import { StorageType } from "@nats-io/jetstream";
import { MeshError, escapeKey, unescapeKey, type State } from "@plexus/core";
import type { LinkSubscription } from "../connection/link.ts";
import type { StreamHistory } from "../jetstream/history.ts";
import { JetStream } from "../jetstream/jetstream.ts";
import type { KeyValueStream, StoredValue } from "./key-value-stream.ts";
import { openValues } from "./leaderless-stream.ts";
import { encodeState, readState, type StateRecord, type StoredState } from "./state-record.ts";
import type { StoreContext } from "./store-context.ts";

/** One page of a state's stream, in stream order. */
export interface Page {
  readonly found: readonly StoredState[];
  /** The sequence of the last message read, which may be a barrier. Undefined if the page is empty. */
  readonly last: number | undefined;
  /** True if the answering replica had no more messages. */
  readonly complete: boolean;
}

const WRITE_TIMEOUT_MS = 2_000;
const READ_TIMEOUT_MS = 1_000; // short, so that a read from a hung replica is soon retried on another
const PAGE = 512;
const PAGE_BYTES = 2 * 1024 * 1024; // half the size limit of one answer
const KEYS = "k.";
const BARRIER = "b";
const REMOVED_TTL_MS = 600_000; // how long an in-memory state keeps a removal's record

/** The stream of one shared state: one message per key, plus one subject to which strong reads write their marker (a barrier). */
export class StateStore {
  readonly #context: StoreContext;
  readonly #contract: State;
  readonly #js: JetStream;
  readonly #values: KeyValueStream;

  constructor(context: StoreContext, contract: State) {
    const { link, subjects, client } = context;
    const { name, storage } = contract;
    this.#context = context;
    this.#contract = contract;
    const inbox = `${subjects.inbox(client)}.st.${name}`;
    this.#js = new JetStream(link, inbox, undefined, READ_TIMEOUT_MS);
    this.#values = openValues(context, this.#js, {
      name: `${subjects.mesh}-state-${name}`,
      prefix: subjects.state(name, ""),
      republishPrefix: subjects.stateStored(name, ""),
      storage,
      config: {
        description: `Plexus: shared state ${name}`,
        allow_direct: true, // replicas may answer, because a barrier shows how current they are
      },
      validate: (found) => {
        if ((found.storage === StorageType.Memory) === (storage === "memory")) return;
        const text = `State ${name} is declared with storage ${storage}, but exists in this mesh with another storage. Declare that one, or use another name.`;
        throw new MeshError("INVALID_CONTRACT", text);
      },
    });
  }

  get history(): StreamHistory {
    return this.#values.history;
  }

  /** Reads a key from the stream's leader, which may be a deposed leader that does not know it yet. */
  async read(key: string): Promise<StoredState | undefined> {
    const found = await this.#values.read(this.#key(key));
    if (found === undefined) return undefined;
    const { value, revision, storedAt } = found;
    return { record: readState(value, () => key), revision, storedAt };
  }

  /**
   * Replaces the record with this revision (0 for an absent key), and resolves with the new revision. Rejects like {@link
   * KeyValueStream.write}, with `CONFLICT` if the key has another revision.
   */
  async write(record: StateRecord, revision: number): Promise<number> {
    const ttlMs = this.#lifetime(record);
    const options = { revision, ttlMs, timeoutMs: WRITE_TIMEOUT_MS };
    return this.#values.write(this.#key(record.key), encodeState(record), options);
  }

  /** All keys, removed ones included. */
  async keys(): Promise<string[]> {
    const keys: string[] = [];
    for (const part of await this.#values.keys(`${KEYS}*`)) {
      let key = unescapeKey(part.slice(KEYS.length));
      // A long key has only its hash in the subject.
      const found = key === undefined && (await this.#values.read(part));
      if (found) key = this.#decode(found)?.record.key;
      if (key !== undefined) keys.push(key);
    }
    return keys;
  }

  /** Writes a barrier and resolves with its sequence. Every write that was confirmed before this call has a lower sequence. */
  barrier(): Promise<number> {
    return this.#values.write(BARRIER, new Uint8Array(0), { timeoutMs: WRITE_TIMEOUT_MS });
  }

  /** Reads a page of the stream from a sequence on, from any replica. */
  async page(from: number): Promise<Page> {
    const values = await this.#values.page(from, PAGE);
    const bytes = values.reduce((sum, { value }) => sum + value.length, 0);
    return {
      found: values.flatMap((value) => this.#decode(value) ?? []),
      last: values.at(-1)?.revision,
      complete: values.length < PAGE && bytes < PAGE_BYTES,
    };
  }

  /** Calls `listener` for every message stored from now on, except during a disconnection. `found` is undefined for a non-record. */
  follow(listener: (sequence: number, found: StoredState | undefined) => void): LinkSubscription {
    return this.#values.follow(">", (value) => listener(value.revision, this.#decode(value)));
  }

  /** Creates the stream, unless it exists. */
  async make(): Promise<void> {
    await this.#values.make();
  }

  connectionLost(): void {
    this.#js.connectionLost();
  }

  close(): void {
    this.#js.close();
  }

  #decode({ key, value, revision, storedAt }: StoredValue): StoredState | undefined {
    if (key === BARRIER) return undefined;
    try {
      const record = readState(value, () => unescapeKey(key.slice(KEYS.length)));
      return { record, revision, storedAt };
    } catch (error) {
      this.#context.metrics.badMessages.with({ code: "BAD_MESSAGE" }).value++;
      this.#context.log.debug({ err: error, part: key }, "unreadable record of a state");
      return undefined;
    }
  }

  #lifetime({ value, ttlMs }: StateRecord): number | undefined {
    if (this.#contract.storage === "file") return undefined;
    return value === undefined ? REMOVED_TTL_MS : ttlMs || undefined;
  }

  #key(key: string): string {
    if (typeof key === "string" && key !== "") return KEYS + escapeKey(key);
    throw new MeshError("INVALID_INPUT", `State ${this.#contract.name}: a key is a text.`);
  }
}
