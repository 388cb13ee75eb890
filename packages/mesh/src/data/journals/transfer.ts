import {
  KINDS,
  MeshError,
  encodePayload,
  escapeKey,
  isMeshError,
  packEvent,
  type EnvelopeFields,
} from "@plexus/core";
import {
  ArchiveCheck,
  archivedEvents,
  archivedRecords,
  decryptedEvents,
  linesOfArchive,
  type ArchiveSummary,
  type ArchivedRecord,
} from "./archive.ts";
import type { JournalServices } from "./services.ts";
import type { JournalInfo } from "../../transport/stores/journal-store.ts";
import { readRecords } from "./record-reader.ts";
import type { CursorSource } from "../../runtime/stream-cursor.ts";
import { isTransientWriteError } from "../../runtime/retry-until-decided.ts";
import { envelopeBytes } from "../../runtime/stored-envelope.ts";

/** The progress of an export, import or verification. */
export interface TransferProgress {
  readonly events: number;
  /** Progress as `done` out of `of`, counted in the journal's sequences or, for an import, in the archive's events. */
  readonly done: number;
  readonly of: number;
}

/** Options of a journal's export, import or verification. */
export interface TransferOptions {
  readonly onProgress?: (progress: TransferProgress) => void;
  readonly signal?: AbortSignal;
}

/** Options of an export. */
interface ExportOptions extends TransferOptions {
  /** Exports a forgettable journal in plaintext, out of reach of a later `forget`. Forgotten events are omitted. Default false. */
  readonly decrypt?: boolean | undefined;
}

/** Lists, exports, imports and verifies journals by name, without their contracts. */
export interface JournalCatalog {
  list(): Promise<JournalInfo[]>;
  /**
   * Yields the lines of an archive: one per event as it was recorded, then a summary line. The same journal always gives the same lines.
   * Rejects with `NO_JOURNAL`.
   */
  export(journal: string, options?: ExportOptions): AsyncIterable<string>;
  /**
   * Imports an archive into an empty journal, or resumes an interrupted import of the same archive. `lines` is called at least twice.
   * Rejects with `CONFLICT` if the journal has other events or gets some during the import. Rejects with `BAD_MESSAGE`, and imports
   * nothing, if the archive is damaged.
   * @returns the number of newly imported events, and the number of events in the archive
   */
  import(
    journal: string,
    lines: () => AsyncIterable<string>,
    options?: TransferOptions,
  ): Promise<{ readonly imported: number; readonly events: number }>;
  /** Runs the checks for archives on a stored journal. Rejects with `NO_JOURNAL`, or with `BAD_MESSAGE` describing the problem. */
  verify(journal: string, options?: TransferOptions): Promise<ArchiveSummary>;
}

/** NATS header of an imported record. It holds the archive's hash chain up to that record. */
const CHAIN = "Plexus-Chain";
const WINDOW = 512; // maximum number of records in flight
const MAX_RESUMPTIONS = 5; // consecutive retries that imported nothing
const REPORT_EVERY = 1_000;

interface ImportTally {
  /** The number of imported records that the broker has confirmed. The broker may have stored more. */
  confirmed: number;
  /** The index of the first event that was not in the journal before the import. */
  firstNew: number;
}

/** {@link JournalCatalog} of one mesh connection. */
export class JournalTransfer implements JournalCatalog {
  readonly #services: JournalServices;

  constructor(services: JournalServices) {
    this.#services = services;
  }

  list(): Promise<JournalInfo[]> {
    return this.#services.retryUntilDecided(() => this.#services.store.list());
  }

  async *export(
    journal: string,
    { onProgress, signal, decrypt }: ExportOptions = {},
  ): AsyncGenerator<string, void, undefined> {
    const info = await this.#info(journal);
    const check = new ArchiveCheck();
    let events = 0;
    const reportProgress = (sequence: number): void =>
      onProgress?.({ events, done: sequence, of: info.lastSequence });
    for await (const record of readRecords(this.#services, this.#source(journal), { signal })) {
      const archived = decrypt
        ? await decryptedEvents(this.#services.runtime.personalKeys, record)
        : archivedEvents(record);
      for (const event of archived) {
        const line = JSON.stringify(event);
        check.take(line);
        yield line;
        if (++events % REPORT_EVERY === 0) reportProgress(record.sequence);
      }
    }
    const end = check.summary(journal);
    reportProgress(end.last);
    yield JSON.stringify({ end });
  }

  async verify(journal: string, options?: TransferOptions): Promise<ArchiveSummary> {
    return checkArchive(this.export(journal, options));
  }

  async import(
    journal: string,
    lines: () => AsyncIterable<string>,
    options: TransferOptions = {},
  ): Promise<{ readonly imported: number; readonly events: number }> {
    const { events } = await checkArchive(lines());
    const { store } = this.#services;
    await this.#services.retryUntilDecided(() => store.open(journal));
    const tally: ImportTally = { confirmed: 0, firstNew: events };
    for (let fruitless = 0; ;) {
      const before = tally.confirmed;
      try {
        // After a failure, this resumes behind the last imported record.
        await this.#importRest(journal, lines(), events, tally, options);
        return { imported: events - tally.firstNew, events };
      } catch (error) {
        fruitless = tally.confirmed > before ? 0 : fruitless + 1;
        const again = isTransientWriteError(error) || isMeshError(error, "CONFLICT");
        if (!again || fruitless > MAX_RESUMPTIONS || error.details === FOREIGN) throw error;
      }
    }
  }

  async #importRest(
    journal: string,
    lines: AsyncIterable<string>,
    of: number,
    tally: ImportTally,
    { onProgress, signal }: TransferOptions,
  ): Promise<void> {
    let { chain, last } = await this.#end(journal);
    let done = 0;
    const window = new Set<Promise<void>>();
    let failure: unknown;
    for await (const record of archivedRecords(lines)) {
      done += record.events.length;
      if (chain !== "") {
        if (record.chain === chain) chain = ""; // the last record that an earlier import has stored; resume after it
        continue;
      }
      signal?.throwIfAborted();
      tally.firstNew = Math.min(tally.firstNew, done - record.events.length);
      const stored = this.#store(journal, record, last++).then(
        () => void tally.confirmed++,
        (error: unknown) => {
          failure ??= error;
        },
      );
      window.add(stored);
      void stored.then(() => window.delete(stored));
      if (window.size >= WINDOW) await Promise.race(window);
      if (failure !== undefined) break;
      onProgress?.({ events: done, done, of });
    }
    await Promise.all(window);
    if (failure !== undefined) throw failure;
    if (chain === "") return;
    const text = `Journal ${journal} holds imported events that are not the beginning of this archive. Import into an empty journal.`;
    throw new MeshError("CONFLICT", text, { details: FOREIGN, retryable: false });
  }

  /** Returns the archive hash of the journal's last record, and the last sequence. Throws `CONFLICT` if no import stored that record. */
  async #end(journal: string): Promise<{ chain: string; last: number }> {
    const { js, store } = this.#services;
    const { stream, subject } = this.#source(journal);
    const found = await this.#services.retryUntilDecided(() => js.last(stream, subject));
    if (found === undefined) {
      const last = await this.#services.retryUntilDecided(() => store.lastSequence(journal));
      return { chain: "", last };
    }
    const chain = found.header(CHAIN);
    if (chain !== undefined) return { chain, last: found.sequence };
    const text = `Journal ${journal} has events that were not imported: import into an empty one.`;
    throw new MeshError("CONFLICT", text, { details: FOREIGN, retryable: false });
  }

  /** Stores a record only if the stream's last sequence is `behind`. */
  async #store(journal: string, record: ArchivedRecord, behind: number): Promise<void> {
    const { runtime, js } = this.#services;
    const { id, key, by, at, parents, events, chain } = record;
    const fields: EnvelopeFields = {
      kind: KINDS.state_update,
      id,
      sender: by,
      recipient: key,
      name: journal,
      sentAt: at * 1_000,
      parents: parents.length > 0 ? parents : undefined,
      payload: encodePayload(events.map(packEvent)),
      seq: events.length,
    };
    const data = envelopeBytes(fields);
    const headers = { [CHAIN]: chain, "Nats-Expected-Last-Sequence": String(behind) };
    await js.publish(runtime.subjects.journal(journal, escapeKey(key)), data, { headers });
  }

  async #info(journal: string): Promise<JournalInfo> {
    const info = await this.#services.retryUntilDecided(() => this.#services.store.info(journal));
    if (info) return info;
    const text = `There is no journal ${journal} in this mesh. \`plexus journal ls\` lists those there are.`;
    throw new MeshError("NO_JOURNAL", text);
  }

  #source(journal: string): CursorSource {
    const { store, runtime } = this.#services;
    return {
      stream: store.stream(journal),
      subject: runtime.subjects.journal(journal, "*"),
      open: () => Promise.resolve(),
    };
  }
}

/** Marks a `CONFLICT` that a retry cannot fix, because the journal holds events from another source. */
const FOREIGN = "foreign";

/** Reads an archive to its end. Rejects with `BAD_MESSAGE`, which names the line. */
export async function checkArchive(
  lines: AsyncIterable<string>,
  counted: (events: number) => void = () => undefined,
): Promise<ArchiveSummary> {
  const check = new ArchiveCheck();
  let events = 0;
  for await (const line of linesOfArchive(lines)) if (check.take(line)) counted(++events);
  return check.whole();
}
