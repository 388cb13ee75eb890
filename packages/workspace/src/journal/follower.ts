import { isMeshError, onAbort, sleep } from "@plexus/core";
import type { WorkspaceJournal, WorkspaceRecord } from "./journal.ts";
import type { WorkspaceServices } from "../base/services.ts";

const LAG_MS = 10; // a record is announced slightly before it is stored
const MAX_LAGS = 20;
const SILENT_MS = 2_000; // poll the journal after this much silence, in case an announcement was missed

/**
 * Tails a workspace's journal from a given sequence. A record on its way to the broker wakes the follower, which then reads it from
 * storage. So it never sees a record that a fenced former owner has sent.
 */
export class WorkspaceFollower {
  /** Settles when the follower has stopped. */
  readonly ended: Promise<void>;
  readonly #services: WorkspaceServices;
  readonly #journal: WorkspaceJournal;
  readonly #take: (record: WorkspaceRecord) => unknown;
  readonly #mute: () => void;
  #forget: () => void = () => undefined;
  /** The last record that was read. Reading continues after it. */
  #last: { sequence: number; storedAt?: number };
  #era: number | undefined;
  #closed = false;
  #heard = false;
  #wake: () => void = () => undefined;

  /** @param from the sequence at which to start reading */
  constructor(
    services: WorkspaceServices,
    journal: WorkspaceJournal,
    from: number,
    take: (record: WorkspaceRecord) => unknown,
  ) {
    this.#services = services;
    this.#journal = journal;
    this.#last = { sequence: from - 1 };
    this.#era = journal.history?.era;
    this.#take = take;
    this.#mute = journal.listen(() => {
      this.#heard = true;
      this.#wake();
    });
    this.#forget = onAbort(services.mesh.ended, () => this.close());
    this.ended = this.#run();
    this.ended.catch(() => undefined); // avoid an unhandled rejection; callers that await `ended` still get it
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#forget();
    this.#mute();
    this.#wake();
  }

  async #run(): Promise<void> {
    const { log } = this.#services.mesh;
    while (!this.#closed) {
      try {
        const heard = this.#heard;
        this.#heard = false;
        const found = await this.#drain();
        if (heard && found === 0) await this.#pollAnnounced();
      } catch (error) {
        if (this.#closed) break;
        if (!isMeshError(error)) throw error;
        log.debug({ err: error }, "a workspace cannot be followed for now");
        await sleep(LAG_MS * MAX_LAGS);
      }
      if (!this.#heard && !this.#closed) await this.#silence();
    }
    this.close();
  }

  /** Polls briefly for a record that was announced but is not stored yet, and may never be. */
  async #pollAnnounced(): Promise<void> {
    for (let lags = 0; lags < MAX_LAGS && !this.#closed; lags++) {
      await sleep(LAG_MS);
      if ((await this.#drain()) > 0) return;
    }
  }

  /** Passes all stored new records to the callback, and returns their number. */
  async #drain(): Promise<number> {
    let count = 0;
    for (;;) {
      const records = await this.#journal.batch(this.#last.sequence + 1);
      if (await this.#rewound()) continue;
      for (const record of records) {
        if (this.#closed) return count;
        this.#last = { sequence: record.sequence, storedAt: record.storedAt };
        count++;
        try {
          await this.#take(record);
        } catch (error) {
          this.#services.mesh.log.warn(
            { err: error, workspace: this.#journal.workspace, sequence: record.sequence },
            "who follows a workspace failed on a record",
          );
        }
      }
      if (records.length === 0) return count;
    }
  }

  /** True if the journal has lost its last records since the previous read. Reading then resumes at the first new record. */
  async #rewound(): Promise<boolean> {
    const { history } = this.#journal;
    await history?.checking;
    if (history === undefined || history.era === this.#era) return false;
    const { era } = history;
    const kept = this.#last.sequence > 0 ? await history.rewoundTo(this.#last) : undefined;
    if (kept !== undefined) this.#last = { sequence: kept };
    this.#era = era;
    return true;
  }

  /** Waits until a record is announced, or for `SILENT_MS` at most. */
  #silence(): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, SILENT_MS);
      this.#wake = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }
}
