import { MeshError, settledWithin } from "@plexus/core";
import type { TimedPosition } from "./follower.ts";
import type { Compactions } from "./compactions.ts";
import type { DeathCount } from "../../runtime/executor/held-item.ts";

/** A stored position, with the fencing token of the leader that may advance it. */
interface PositionRecord extends TimedPosition {
  readonly token: number;
  /** The number of leaders that have died at this position, if the present one dies too. */
  readonly deaths?: number;
}

/** After a death, the position is stored before each of this many events, so that the next death is blamed on the right one. */
const CAREFUL_EVENTS = 1_024;
const LEAVE_MS = 1_000;

/**
 * The position of a named subscription, stored at the broker. Only the holder of the highest fencing token can advance it: every write is a
 * compare-and-set, and a new holder starts with a write.
 */
export class StoredPosition implements DeathCount {
  deaths = 0;
  #counts = true;
  #careful = 0;
  #failed: (error: unknown) => void;
  readonly #records: Compactions;
  readonly #key: string;
  readonly #token: number;
  #revision = 0;
  #written: TimedPosition | undefined;
  #next: TimedPosition | undefined;
  #writing: Promise<void> | undefined;

  constructor(records: Compactions, key: string, token: number, failed: (error: unknown) => void) {
    this.#failed = failed;
    this.#records = records;
    this.#key = key;
    this.#token = token;
  }

  /**
   * Claims the position for this token and returns it. Rejects with `FENCED` if there is a newer holder.
   * @param outlives resolves true if a higher stored token is stale, because it dates from before the lease store lost writes
   */
  async take(outlives: () => Promise<boolean>): Promise<TimedPosition> {
    for (;;) {
      // The loop repeats only if the previous holder wrote in the meantime.
      const entry = await this.#records.get<PositionRecord>(this.#key);
      if (entry === undefined) throw fenced(this.#key); // another process deleted the position
      const { sequence, index, storedAt, token, deaths = 0 } = entry.value;
      if (token > this.#token && !(await outlives())) throw fenced(this.#key);
      this.#revision = entry.revision;
      this.deaths = deaths;
      this.#counts = deaths === 0;
      this.#careful = deaths === 0 ? 0 : CAREFUL_EVENTS;
      const position = (this.#next = { sequence, index, storedAt });
      if (await this.#write(position)) return position;
    }
  }

  /** Stores a position in the background. One write is in flight at a time, and the next write takes the newest position. */
  note(position: TimedPosition): void {
    this.deaths = 0;
    this.#next = position;
    void this.countDeath(true);
  }

  countDeath(counts: boolean): Promise<void> {
    this.#counts = counts;
    this.#next = { ...this.#next! };
    return (this.#writing ??= this.#writeAll().catch(this.#failed));
  }

  begin(): Promise<void> | undefined {
    if (!this.#counts) return this.countDeath(true);
    return this.#careful-- > 0 ? this.#writing : undefined;
  }

  /** Resolves when the latest position is stored, or its write has failed. Also stores that this leader has not died. */
  async leave(): Promise<void> {
    await this.#writing;
    this.#failed = () => undefined; // the next leader may have the position already
    await settledWithin(this.countDeath(false), LEAVE_MS);
  }

  async #writeAll(): Promise<void> {
    try {
      while (this.#next !== undefined && this.#next !== this.#written) {
        if (!(await this.#write(this.#next))) throw fenced(this.#key);
      }
    } finally {
      this.#writing = undefined;
    }
  }

  /** Writes the position by compare-and-set. Returns false if another process has written first. */
  async #write(position: TimedPosition): Promise<boolean> {
    const { sequence, index, storedAt } = position;
    const deaths = this.deaths + Number(this.#counts);
    const record: PositionRecord = { sequence, index, storedAt, token: this.#token, deaths };
    let revision = await this.#records.put(this.#key, record, this.#revision, {
      untilMs: Infinity,
    });
    if (revision === 0) {
      // An earlier attempt may have succeeded, and only its confirmation was lost.
      const there = await this.#records.get<PositionRecord>(this.#key);
      const own = there?.value?.token === this.#token && there.value.sequence === sequence;
      if (!own || there.value.index !== index) return false;
      ({ revision } = there);
    }
    this.#revision = revision;
    this.#written = position;
    return true;
  }
}

function fenced(key: string): MeshError {
  return new MeshError("FENCED", `${key}: another process goes on from there.`);
}
