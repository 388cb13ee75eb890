import {
  SCHEDULE_BUCKET,
  decodePayload,
  encodePayload,
  isMeshError,
  mapConcurrently,
} from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import type { LinkSubscription } from "../../transport/connection/link.ts";
import type { StreamHistory } from "../../transport/jetstream/history.ts";
import type { KeyValueStream, StoredValue } from "../../transport/stores/key-value-stream.ts";
import type { Buckets } from "../../data/state/bucket.ts";
import { agentOf } from "./definition.ts";
import type { Definition, ScheduleRecord } from "./schedule.ts";

/** One entry of the schedule bucket. */
export interface Stored {
  readonly key: string;
  readonly revision: number;
  /** Undefined if the schedule was removed, or if the value is not a valid schedule. */
  readonly record: ScheduleRecord | undefined;
}

const AT_ONCE = 128;

/** Returns a schedule's key. The key starts with the agent's name, so the agent's permissions and protection cover the schedule. */
export function keyOf(schedule: Definition): string {
  return `${agentOf(schedule)}.${schedule.name}`;
}

/** The bucket of schedules. */
export class ScheduleStore {
  readonly #values: KeyValueStream;
  #known: { upTo: number; era: number; byKey: ReadonlyMap<string, Stored> } | undefined;

  constructor(buckets: Buckets) {
    this.#values = buckets.own(SCHEDULE_BUCKET, {}).stream;
  }

  get history(): StreamHistory {
    return this.#values.history;
  }

  /** Returns the broker's time, the number of keys and the newest revision, or undefined if the bucket does not exist. */
  async look(): Promise<{ now: number; keys: number; upTo: number } | undefined> {
    const info = await this.#values.info();
    return (
      info && { now: Date.parse(info.ts!), keys: info.state.messages, upTo: info.state.last_seq }
    );
  }

  /** Like {@link look}, but creates the bucket if it is missing. */
  async open(): Promise<{ now: number; keys: number; upTo: number }> {
    return (
      (await this.look()) ?? { now: Date.parse((await this.#values.make()).ts!), keys: 0, upTo: 0 }
    );
  }

  async read(key: string): Promise<Stored> {
    const found = await this.#values.read(key);
    return found ? decoded(found) : { key, revision: 0, record: undefined };
  }

  /** Returns all schedules that this process can read. Later calls read only the changes, if there are few. */
  async all(): Promise<Stored[]> {
    const upTo = (await this.#values.info())?.state.last_seq;
    if (upTo === undefined) return [];
    await this.history.checking;
    const { era } = this.history;
    if (this.#known?.era !== era) this.#known = undefined;
    // Fall back to a full read if catching up fails, because only a full read skips records that this process cannot open.
    const byKey =
      (await this.#caughtUp(upTo).catch(() => undefined)) ??
      new Map((await this.find("*.*", () => undefined)).map((one) => [one.key, one]));
    this.#known = { upTo, era, byKey };
    return [...byKey.values()];
  }

  async #caughtUp(upTo: number): Promise<Map<string, Stored> | undefined> {
    const known = this.#known;
    if (!known || upTo < known.upTo || upTo - known.upTo > AT_ONCE) return undefined;
    const byKey = new Map(known.byKey);
    // Read to the end of the stream, not just to `upTo`, because a later write may have replaced a schedule that changed before then.
    for (let at = known.upTo, left = 2 * AT_ONCE; left > 0; left--) {
      const next = await this.#values.next(at + 1);
      if (!next) return byKey;
      byKey.set(next.key, decoded(next));
      at = next.revision;
    }
    return undefined;
  }

  /** Reads the schedules whose keys match. A record that this process cannot open goes to `sealed` if given, and otherwise throws. */
  async find(pattern: string, sealed?: (key: string, error: unknown) => void): Promise<Stored[]> {
    const keys = await this.#values.keys(pattern);
    const found: Stored[] = [];
    await mapConcurrently(keys, AT_ONCE, async (key) => {
      try {
        found.push(await this.read(key));
      } catch (error) {
        if (!sealed || !(isMeshError(error, "UNTRUSTED") || isMeshError(error, "UNAUTHORIZED")))
          throw error;
        sealed(key, error);
      }
    });
    return found;
  }

  /** Replaces a record with compare-and-set. Rejects with `CONFLICT` if another process has written it first. */
  async replace({ key, revision }: Stored, record: ScheduleRecord | undefined): Promise<Stored> {
    const value = record && Uint8Array.from(encodePayload(record));
    return { key, record, revision: await this.#values.write(key, value, { revision }) };
  }

  follow(pattern: string, listener: (stored: Stored) => void): LinkSubscription {
    return this.#values.follow(pattern, (value) => listener(decoded(value)));
  }
}

function decoded({ key, revision, removed, value }: StoredValue): Stored {
  if (removed) return { key, revision, record: undefined };
  const record = ifReadable(() => {
    const outer = decodePayload(Buffer.from(value)) as ScheduleRecord | { large: ScheduleRecord };
    const read = "large" in outer ? outer.large : outer; // up to 0.10.0, for a large input
    // Reject a record that targets another agent than its key names: the writer had permission only for the key's agent.
    return keyOf(read) === key && read.when && Array.isArray(read.history) ? read : undefined;
  });
  return { key, revision, record };
}
