import { setTimeout as sleep } from "node:timers/promises";
import { backoffMs, isMeshError } from "@plexus/core";
import { unlessConflict } from "../../base/expected-errors.ts";
import { nowMs } from "../../base/clock.ts";
import { NOTHING_HALTED, decodeHalts, encodeHalts, following, type HaltRecord } from "./record.ts";
import type { CascadeStop, Halts, Orders } from "../halts.ts";
import type { StopPages } from "./stop-pages.ts";
import type { Logger } from "../../base/log.ts";
import type { HaltArchive } from "../../transport/tasks/halt-archive.ts";
import type { RegistryChange, RegistryStore } from "../../transport/stores/registry-store.ts";
import { isTransientWriteError } from "../retry-until-decided.ts";

/** The registry key of the halt record. It cannot collide with an instance's key, which has several tokens. */
const KEY = "halts";
const PATIENCE_MS = 10_000;
const PAUSE_MS = 50;
const INSIST_AFTER = 10; // after this many consecutive conflicts, write unconditionally
const SPREAD_MS = 200; // jitter before restoring a lost record, because only one process needs to do it
const SEED_MS = 1_000; // the longest that a joining process waits for the halts from before a broker restart
const BACKOFF = { firstMs: 50, maxMs: 5_000 };

/**
 * Stores the halts in the registry's bucket, which every process watches, and keeps a copy on disk. If the broker loses the registry, the
 * record is restored by the process that recreates the registry, and by processes that still know the halts.
 */
export class HaltStore {
  readonly #store: RegistryStore;
  readonly #archive: HaltArchive;
  readonly #pages: StopPages;
  readonly #halts: Halts;
  readonly #log: Logger;
  #known: HaltRecord = NOTHING_HALTED;
  /** The version and revision of the record in the registry, as last seen. */
  #stored = { version: 0, revision: 0 };
  /** True once this process has read the registry, and therefore knows the earlier halts. */
  #informed = false;
  #closed = false;

  constructor(
    store: RegistryStore,
    archive: HaltArchive,
    pages: StopPages,
    halts: Halts,
    log: Logger,
  ) {
    this.#pages = pages;
    this.#store = store;
    this.#archive = archive;
    this.#halts = halts;
    this.#log = log;
  }

  /** The stops that the record lists. */
  get stops(): readonly CascadeStop[] {
    return this.#known.stops ?? [];
  }

  /** Resolves when this process also knows the stops that the record no longer lists. */
  olderStopsKnown(): Promise<void> {
    return this.#pages.known();
  }

  /** Replaces one list in the record with the result of `next`, and resolves when the broker has stored it. */
  async change<K extends keyof Orders>(
    list: K,
    next: (now: Orders[K]) => Orders[K],
  ): Promise<void> {
    const untilMs = nowMs() + PATIENCE_MS;
    for (let tries = 1, tried = 0; ; tries++) {
      const changed = next(this.#known[list]);
      if (changed === this.#known[list]) return;
      const record = following(this.#known, { [list]: changed });
      const { revision } = this.#stored;
      // While other writes arrive, the watch works, and insisting would erase their orders.
      if (revision !== tried) [tries, tried] = [1, revision];
      try {
        const insists = tries > INSIST_AFTER && list !== "stops";
        await this.#write(record, insists ? undefined : revision);
        return;
      } catch (error) {
        const again = isMeshError(error, "CONFLICT") || isMeshError(error, "NOT_CONNECTED");
        if (!again || this.#closed || nowMs() > untilMs) throw error;
      }
      await sleep(PAUSE_MS); // give the watch time to deliver the other process's write
    }
  }

  /** Copies the halts to disk. Rejects if the broker refuses the write, in which case a restart may lose them. */
  async keep(): Promise<void> {
    if (this.#store.lasting) return;
    for (;;) {
      const record = this.#known;
      const copies = await this.#archive.read();
      const [copy] = copies;
      const versions = copies.map(({ value }) => decodeHalts(value)?.version ?? 0);
      if (versions.some((version) => version >= record.version)) return;
      if (copy === undefined) {
        const { halts, pauses, scheduled, canaries, stops = [] } = record;
        if ([halts, pauses, scheduled, canaries, stops].flat().length === 0) return;
        await this.#archive.make();
        continue;
      }
      if (await unlessConflict(this.#archive.replace(copy, encodeHalts(record)))) return;
    }
  }

  /** Handles a change in the registry's bucket. Returns false if the change is not about the halt record. */
  handleChange(change: RegistryChange): boolean {
    if (change.key !== KEY) return false;
    const record = change.type === "put" ? decodeHalts(change.value) : NOTHING_HALTED;
    if (record === undefined) this.#log.warn({}, "unreadable list of what is halted ignored");
    this.#stored = { version: record?.version ?? 0, revision: change.revision };
    if (record) this.#learn(record);
    return true;
  }

  /** Called before the registry is read or reread. */
  reading(): void {
    this.#informed = true;
    this.#stored = { version: 0, revision: 0 };
  }

  /** Called after the registry was read. If the registry's list of halts is out of date, a host writes the list that it knows again. */
  async read(hosts: boolean): Promise<void> {
    if (!hosts || this.#store.limited || this.#stored.version >= this.#known.version) return;
    await sleep(Math.random() * SPREAD_MS);
    const { version, revision } = this.#stored;
    if (this.#closed || version >= this.#known.version) return;
    try {
      await this.#write(this.#known, revision);
      await this.keep(); // the copy on disk may have lost writes too
    } catch (error) {
      this.#log.debug({ err: error }, "another process says what is halted");
    }
  }

  /** Called when this process has created the registry. Restores any halts of an earlier registry from the copy on disk. */
  async made(): Promise<void> {
    const seeded = this.#seed();
    await Promise.race([seeded, sleep(SEED_MS, undefined, { ref: false })]);
  }

  close(): void {
    this.#closed = true;
    this.#pages.close();
  }

  async #seed(): Promise<void> {
    for (let attempt = 1; !this.#closed; attempt++) {
      try {
        const copies = await this.#archive.read();
        const records = copies.map(({ value }) => decodeHalts(value) ?? NOTHING_HALTED);
        const record = records.toSorted((a, b) => b.version - a.version)[0];
        if (record === undefined || record.version <= this.#known.version) return;
        await this.#write(record, 0);
        return;
      } catch (error) {
        if (isMeshError(error, "CONFLICT")) return; // another process has already restored the record
        if (!isTransientWriteError(error)) {
          const text = "what was halted before the broker's restart, if anything, cannot be read";
          this.#log[this.#informed ? "debug" : "warn"]({ err: error }, text);
          return;
        }
      }
      await sleep(backoffMs(BACKOFF, attempt), undefined, { ref: false });
    }
  }

  async #write(record: HaltRecord, revision: number | undefined): Promise<void> {
    const written = await this.#store.put(KEY, encodeHalts(record), undefined, revision);
    if (written > this.#stored.revision) {
      this.#stored = { version: record.version, revision: written };
    }
    this.#learn(record);
  }

  #learn(record: HaltRecord): void {
    if (record.version <= this.#known.version) return;
    this.#known = record;
    this.#halts.replace(this.#known);
    this.#pages.follow(this.stops);
  }
}
