import { randomBytes, randomInt } from "node:crypto";
import { MeshError } from "@plexus/core";
import { z } from "zod";
import { unlessConflict } from "../../base/expected-errors.ts";
import type { Buckets, StoredBucket } from "../../data/state/bucket.ts";
import { SESSIONS_ENDED } from "../../transport/jetstream/restore-mark.ts";
import { Revocations } from "./revocations.ts";
import { valueIn } from "./stored-value.ts";

const Hash = z.string().regex(/^[0-9a-f]{64}$/);
const Record = z.object({
  id: z.string(),
  subject: z.string(),
  tenant: z.string().optional(),
  scopes: z.array(z.string()),
  issuedAt: z.number(),
  expiresAt: z.number(),
  endsAt: z.number(),
  ttlMs: z.number(),
  hashes: z.object({ access: Hash, refresh: Hash, family: Hash }),
});

/** The stored record of a session. */
export type SessionRecord = z.output<typeof Record>;

/** The tombstone of a revoked session, kept until its slot is reused. */
const Revoked = z.object({ revoked: z.string() });

/** The fields of a session that are stored with work that outlives it. */
interface KnownSession {
  readonly id: string;
  readonly endsAt: number;
  readonly subject?: string;
  readonly issuedAt?: number;
}

interface Place {
  readonly record: SessionRecord | undefined;
  readonly revision: number;
}

const PLACES = 65_536;
const FIRST_PLACES = 16;
const TRIES = 64;
/** Tries from the 13th on cover the whole table. One session in 4,000 needs more than this if it is half full, and one in 30 at three quarters. */
const MANY_TRIES = 24;
const PAGE = 256;
const KEY_DIGITS = 4;

/**
 * A mesh's sessions, in a fixed number of slots. A session's id starts with its slot. A new session reuses the slot of an ended one, so the
 * table is bounded without a cleanup process, and without a time to live, which a bucket on disk does not have.
 */
export class SessionTable {
  readonly #bucket: StoredBucket;
  readonly #revocations: Revocations;

  constructor(buckets: Buckets) {
    this.#bucket = buckets.own("+tokens", {});
    this.#revocations = new Revocations(this.#bucket);
  }

  /**
   * Stores a session under a new id. Tries low slots first, so that the table stays small while there are few sessions.
   * @param warn is called if a free slot is hard to find
   */
  async add(
    fields: Omit<SessionRecord, "id">,
    warn: (text: string) => void,
  ): Promise<SessionRecord> {
    for (let tries = 0; tries < TRIES; tries++) {
      if (tries === MANY_TRIES)
        warn(
          `the table of sessions is filling up: it has ${PLACES} places, and issuing fails when it is nearly full. Revoke sessions, or issue them with a shorter lifetime`,
        );
      const place = randomInt(Math.min(FIRST_PLACES * 2 ** tries, PLACES));
      const key = place.toString(16).padStart(KEY_DIGITS, "0");
      const { record: there, revision } = await this.#read(key);
      if (there !== undefined && there.endsAt > Date.now()) continue;
      const record = { ...fields, id: key + randomBytes(8).toString("hex") };
      if (await this.replace(record.id, record, revision)) return record;
    }
    const text = `The mesh has nearly ${PLACES} sessions, which is all that it keeps. Revoke some, or issue them with a shorter lifetime.`;
    throw new MeshError("LIMIT_EXCEEDED", text);
  }

  /** Reads a session's current record from the broker. */
  async find(id: string): Promise<Place> {
    const { record, revision } = await this.#read(id.slice(0, KEY_DIGITS));
    return { record: record?.id === id ? record : undefined, revision };
  }

  /** Writes a slot by compare-and-set. Returns false if another process has written it since `revision`. */
  replace(
    id: string,
    record: SessionRecord | z.output<typeof Revoked>,
    revision: number,
  ): Promise<boolean> {
    return unlessConflict(this.#bucket.put(id.slice(0, KEY_DIGITS), record, { revision }));
  }

  /** Revokes a session, and returns false if it has no record. The revocation is always noted, as a webhook can outlive the record. */
  async remove(id: string): Promise<boolean> {
    // Note the revocation first, so that a retry after a failure still finds the session and reports it.
    await this.#revocations.note(`id ${id}`);
    for (;;) {
      const { record, revision } = await this.find(id);
      if (record === undefined) return false;
      if (await this.replace(id, { revoked: id }, revision)) return true;
    }
  }

  /** Revokes the sessions of a subject that have ended, including those whose records are overwritten. */
  revokeEnded(subject: string): Promise<void> {
    return this.#revocations.note(`subject ${subject}`);
  }

  /** True if a session was revoked. Before `endsAt` a missing record proves that, but afterwards a new session may have the slot. */
  async isRevoked({ id, endsAt, subject, issuedAt = 0 }: KnownSession): Promise<boolean> {
    const found = await this.#bucket.stream.read(id.slice(0, KEY_DIGITS));
    const value = found && !found.removed ? found.value : undefined;
    if (value && valueIn(Record, value)?.id === id) return false;
    if (Date.now() < endsAt || (value && valueIn(Revoked, value)?.revoked) === id) return true;
    if ((await this.#revocations.timeOf(`id ${id}`)) !== undefined) return true;
    // A restore has lost the revocations since its backup, so it revokes every earlier session.
    const restore = await this.#bucket.stream.read(SESSIONS_ENDED);
    if (restore && issuedAt < restore.storedAt) return true;
    // Only a revocation of the subject after the session's end counts. An earlier one has found this session by id, or came before it.
    const at = subject && (await this.#revocations.timeOf(`subject ${subject}`));
    return typeof at === "number" && at >= endsAt;
  }

  /** All stored sessions, including those that have ended. */
  async all(signal: AbortSignal | undefined): Promise<SessionRecord[]> {
    const keys = (await this.#bucket.stream.keys()).filter((key) => key.length === KEY_DIGITS);
    const records: SessionRecord[] = [];
    for (let from = 0; from < keys.length; from += PAGE) {
      signal?.throwIfAborted();
      const page = await Promise.all(keys.slice(from, from + PAGE).map((key) => this.#read(key)));
      records.push(...page.flatMap(({ record }) => record ?? []));
    }
    return records;
  }

  async #read(key: string): Promise<Place> {
    const found = await this.#bucket.stream.read(key);
    const record = found && !found.removed ? valueIn(Record, found.value) : undefined;
    return { record, revision: found?.revision ?? 0 };
  }
}
