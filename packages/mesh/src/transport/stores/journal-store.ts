import { DiscardPolicy, RetentionPolicy, type StreamInfo } from "@nats-io/jetstream";
import type { Subjects } from "@plexus/core";
import type { Link } from "../connection/link.ts";
import type { ListOptions } from "../streams/stream-list.ts";
import { CursorStore, NS_PER_MS } from "./cursor-store.ts";

/** Statistics of a stored journal. */
export interface JournalInfo {
  readonly journal: string;
  /** The number of stored appends, each of which has one or more events. */
  readonly records: number;
  readonly keys: number;
  readonly bytes: number;
  /** Sequences of the first and the last append. Both are 0 if the journal is empty. */
  readonly firstSequence: number;
  readonly lastSequence: number;
  /** When the last append was stored, by the broker's clock. Undefined if the journal is empty. */
  readonly lastAt: number | undefined;
}

/** The broker's deduplication window for the ids of appends. */
export const DEDUPE_MS = 120_000;
/** The stream metadata key that holds the journal's name. */
const JOURNAL = "plexus-journal";

/** The file-backed streams of journals, one per journal. Records are never changed, and only compaction removes them. */
export class JournalStore extends CursorStore {
  readonly #subjects: Subjects;
  readonly #opened = new Map<string, Promise<void>>();

  constructor(link: Link, subjects: Subjects) {
    super(link);
    this.#subjects = subjects;
  }

  /** The journal's stream name. It cannot collide, because no mesh name and no other stream name contains a `+`. */
  stream(journal: string): string {
    return `${this.#subjects.mesh}-journal+${journal}`;
  }

  /** Makes sure that the journal's stream exists. */
  open(journal: string): Promise<void> {
    let opened = this.#opened.get(journal);
    if (opened === undefined) {
      opened = this.#open(journal);
      this.#opened.set(journal, opened);
      opened.catch(() => this.forget());
    }
    return opened;
  }

  /** Makes the next `open()` check the stream again, because the broker may have lost it. */
  forget(): void {
    this.#opened.clear();
  }

  async list(options?: ListOptions): Promise<JournalInfo[]> {
    const { mesh } = this.#subjects;
    const found = await this.streams.list(`${mesh}.journal.>`, options);
    return found.flatMap((info) => describe(info) ?? []);
  }

  /** A journal's statistics, or undefined if no journal of that name exists. */
  async info(journal: string): Promise<JournalInfo | undefined> {
    const info = await this.streams.info(this.stream(journal));
    return info && describe(info);
  }

  /** The last sequence that the journal ever assigned, even if that record is purged. */
  async lastSequence(journal: string): Promise<number> {
    return (await this.streams.info(this.stream(journal)))?.state.last_seq ?? 0;
  }

  /** The escaped keys of a journal that have more than one record. */
  async keysWithHistory(journal: string): Promise<string[]> {
    const prefix = this.#subjects.journal(journal, "");
    const info = await this.streams.info(this.stream(journal), `${prefix}>`);
    return Object.entries(info?.state.subjects ?? {})
      .filter(([, records]) => records > 1)
      .map(([subject]) => subject.slice(prefix.length));
  }

  async #open(journal: string): Promise<void> {
    this.streams.assertJetStream();
    await this.streams.make({
      name: this.stream(journal),
      description: "Plexus journal: what was recorded, by key and in order",
      subjects: [this.#subjects.journal(journal, "*")],
      retention: RetentionPolicy.Limits,
      discard: DiscardPolicy.New, // when full, refuse new appends instead of dropping old ones
      deny_delete: true,
      allow_atomic: true,
      duplicate_window: DEDUPE_MS * NS_PER_MS,
      metadata: { [JOURNAL]: journal },
    });
  }
}

function describe({ config, state }: StreamInfo): JournalInfo | undefined {
  const journal = config.metadata?.[JOURNAL];
  if (journal === undefined) return undefined;
  const empty = state.messages === 0;
  return {
    journal,
    records: state.messages,
    keys: state.num_subjects ?? 0,
    bytes: state.bytes,
    firstSequence: empty ? 0 : state.first_seq,
    lastSequence: empty ? 0 : state.last_seq,
    lastAt: empty ? undefined : Date.parse(state.last_ts),
  };
}
