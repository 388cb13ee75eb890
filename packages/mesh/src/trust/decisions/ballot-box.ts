import { setImmediate as turn } from "node:timers/promises";
import { MeshError, Verifier, allowedUntil } from "@plexus/core";
import {
  isBareKey,
  isSigned,
  newSigner,
  signRecord,
  type Motion,
  type RecordSigner,
  type Signed,
} from "@plexus/core/decisions";
import type { z } from "zod";
import { ifReadable, ignoring } from "../../base/expected-errors.ts";
import { isDecidedConflict, noneWithoutStream } from "../../transport/jetstream/error.ts";
import { JetStream } from "../../transport/jetstream/jetstream.ts";
import { newest } from "../../transport/jetstream/newest-messages.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { BallotStore } from "../../transport/stores/ballot-store.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { StoreClient } from "../../runtime/store-client.ts";
import { decrypted, encrypted } from "./personal-records.ts";

const PATIENCE_MS = 30_000;

/** One connection's access to the stream of decisions. It signs records, stores each subject only once, and reads records. */
export class BallotBox extends StoreClient<BallotStore> {
  readonly signer: RecordSigner;
  #verifier: Verifier | undefined;
  #turn: Promise<void> | undefined;

  constructor(runtime: Runtime) {
    const { link, subjects, client, trust } = runtime;
    const store = new BallotStore(link, subjects.mesh);
    const js = new JetStream(link, `${subjects.inbox(client)}.bjs`);
    super(runtime, js, store, { reopen: async () => store.forget(), patienceMs: PATIENCE_MS });
    this.signer = trust
      ? { name: trust.principal.name, sign: (purpose, bytes) => trust.sign(purpose, bytes) }
      : newSigner();
  }

  get verifier(): Verifier | undefined {
    const directory = this.runtime.trust?.directory;
    if (directory && directory !== this.#verifier?.directory)
      this.#verifier = new Verifier(directory);
    return this.#verifier;
  }

  mayDecide(topic: string): boolean {
    const { trust } = this.runtime;
    return (
      !trust ||
      allowedUntil(trust.directory, trust.principal.role, `decision:${topic}`, "serve") === Infinity
    );
  }

  assertCanDecide(topic: string): void {
    if (this.mayDecide(topic)) return;
    const text = `Role ${this.runtime.trust?.principal.role} may not decide in topic ${topic}. Add to the role: decides: ["${topic}"]`;
    throw new MeshError("UNAUTHORIZED", text);
  }

  sign<const Body extends { readonly kind: string }>(body: Body, at = Date.now()): Body & Signed {
    return signRecord(this.signer, body, at);
  }

  /** Resolves at the end of this event loop turn. All polls share the promise, so that their ballots leave in one socket write. */
  endOfTurn(): Promise<void> {
    return (this.#turn ??= turn().then(() => (this.#turn = undefined)));
  }

  /** True if a record is validly signed and, in a mesh with identities, its signer may decide in the topic. */
  isDeciders(record: Signed, topic: string): boolean {
    return !(this.verifier && isBareKey(record.signer)) && isSigned(record, this.verifier, topic);
  }

  /**
   * Stores a decision's record. Returns false if its subject is taken, perhaps by an earlier attempt, or if `after` is not the last record
   * of its key.
   * @param of the opening record of the decision that the record belongs to
   */
  async put(
    key: string,
    record: Signed,
    { of, after }: { of?: Motion; after?: { key: string; sequence: number } } = {},
  ): Promise<boolean> {
    const { prefix } = this.store;
    const data = await encrypted(
      this.runtime.personalKeys,
      Buffer.from(JSON.stringify(record)),
      of,
    );
    const options = after && { expect: { subject: prefix + after.key, sequence: after.sequence } };
    const stored = this.retryUntilDecided(async () => {
      await this.store.open();
      return this.js.publish(prefix + key, data, options);
    });
    return (await stored.catch(ignoring(isDecidedConflict))) !== undefined;
  }

  /** Reads a key's record from the stream's leader. */
  async read(key: string): Promise<StoredMessage | undefined> {
    const { stream, prefix } = this.store;
    const stored = await this.retryUntilDecided(() =>
      noneWithoutStream(this.js.last(stream, prefix + key)),
    );
    return stored && decrypted(this.runtime.personalKeys, stored);
  }

  /** Stores a record and returns undefined, or returns the existing record, which a cluster may show only after a moment. */
  async putOrRead(key: string, record: Signed, of: Motion): Promise<StoredMessage | undefined> {
    if (await this.put(key, record, { of })) return undefined;
    return this.retryUntilDecided(async () => {
      const found = await this.read(key);
      if (found) return found;
      if (await this.put(key, record, { of })) return undefined;
      throw new MeshError("TIMEOUT", `The broker neither takes nor shows ${key}.`);
    });
  }

  /** The topics that have a record matching this key pattern. */
  async topics(key: string): Promise<string[]> {
    const { stream, prefix } = this.store;
    const found = await this.retryUntilDecided(() =>
      noneWithoutStream(this.js.subjects(stream, prefix + key)),
    );
    return (found ?? []).map(topicOf);
  }

  /** The last `limit` records that `pick` accepts, newest first. */
  async newest<T>(
    key: string,
    limit: number,
    pick: (message: StoredMessage) => T | undefined,
  ): Promise<T[]> {
    const { stream, prefix } = this.store;
    const selection = { subject: prefix + key, limit, pick };
    return (await this.retryUntilDecided(() => newest(this.js, stream, selection))).toReversed();
  }

  connectionRestored(): void {
    this.store.forget();
  }
}

export function topicOf(subject: string): string {
  return subject.split(".")[2]!;
}

/** Parses a message as JSON of a schema. Returns undefined if it does not match. */
export function recordIn<T>({ data }: StoredMessage, schema: z.ZodType<T>): T | undefined {
  return ifReadable(() => schema.parse(JSON.parse(Buffer.from(data).toString())));
}
