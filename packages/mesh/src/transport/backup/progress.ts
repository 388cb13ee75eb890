import { partsOf, readTailFile, verifyPart, type Manifest } from "./folder.ts";

/** The progress of a backup or restore. */
export interface BackupProgress {
  readonly phase: "backup" | "verify" | "restore";
  readonly stream: string;
  /** The current stream's position among all streams, from 1. */
  readonly number: number;
  readonly streams: number;
  /** The bytes written or read so far in this phase. */
  readonly bytes: number;
}

export interface BackupOptions {
  readonly signal?: AbortSignal;
  readonly onProgress?: (progress: BackupProgress) => void;
}

/** A description of a backup's contents. */
export interface BackupSummary {
  readonly mesh: string;
  /** When the backup started. It contains every write that was confirmed before this time. */
  readonly began: string;
  readonly ended: string;
  /** The instant that the backup shows, and the streams that may lack writes from just before it. Absent in backups of earlier releases. */
  readonly instant?: { readonly at: string; readonly missedIn: readonly string[] } | undefined;
  /** The version of the nats-server from which the backup was made. */
  readonly server: string;
  /** The total size of the backup's files. */
  readonly bytes: number;
  /** The streams in the order in which they were copied, each with its number of messages at that time. */
  readonly streams: readonly { stream: string; messages: number; bytes: number }[];
  /** The in-memory streams, which are omitted because a restart of the broker loses them too. */
  readonly inMemory: readonly string[];
}

export function summaryOf({ streams: saved, ...facts }: Manifest): BackupSummary {
  const streams = saved.map((one) => ({
    stream: one.config.name,
    messages: one.state.messages,
    bytes: partsOf(one).reduce((sum, { bytes }) => sum + bytes, 0),
  }));
  return { ...facts, bytes: streams.reduce((sum, { bytes }) => sum + bytes, 0), streams };
}

/** Counts the bytes of one phase, reports progress, and throws when the signal has fired. */
export class Meter {
  readonly #options: BackupOptions;
  #progress: BackupProgress;

  constructor(phase: BackupProgress["phase"], options: BackupOptions) {
    this.#options = options;
    this.#progress = { phase, stream: "", number: 0, streams: 0, bytes: 0 };
  }

  next(stream: string, streams: number): void {
    this.#progress = { ...this.#progress, stream, streams, number: this.#progress.number + 1 };
    this.count(0);
  }

  readonly count = (bytes: number): void => {
    this.#progress = { ...this.#progress, bytes: this.#progress.bytes + bytes };
    this.#options.onProgress?.(this.#progress);
    this.#options.signal?.throwIfAborted();
  };
}

/** Reads each file of a backup. Throws `INVALID_INPUT` for the first that is missing or damaged. */
export async function verifyFiles(
  path: string,
  { streams }: Manifest,
  options: BackupOptions,
): Promise<void> {
  const meter = new Meter("verify", options);
  for (const saved of streams) {
    meter.next(saved.config.name, streams.length);
    for (const part of partsOf(saved)) await verifyPart(path, part, meter.count);
    for (const tail of saved.tails) {
      for await (const _ of readTailFile(path, tail, () => options.signal?.throwIfAborted()));
    }
  }
}
