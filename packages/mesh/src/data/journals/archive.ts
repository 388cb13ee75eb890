import { createHash } from "node:crypto";
import {
  MeshError,
  fromTaggedJson,
  isDeeperJson,
  toTaggedJson,
  type RecordedEvent,
} from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import { clearEventsOf, eventsOf, type StoredRecord, type EventFacts } from "./record.ts";
import { unlessForgotten, type PersonalKeys } from "../../runtime/personal-keys.ts";

/** An event nests at most 100 levels, and each takes up to three in tagged JSON: a Map is a tag around a list of pairs. */
const MAX_NESTING = 400;

/** One line of an archive: an event as it was recorded, regardless of the current contract. */
export interface ArchivedEvent extends EventFacts {
  readonly type: string;
  /** The event's data as JSON. Values that JSON cannot represent are tagged. */
  readonly data: unknown;
}

/** The summary in the last line of an archive. */
export interface ArchiveSummary {
  readonly journal: string;
  readonly events: number;
  /** The number of appends, each of which has one or more events. */
  readonly records: number;
  /** Sequences of the first and the last append. Both are 0 if the archive is empty. */
  readonly first: number;
  readonly last: number;
  /** SHA-256 hash chain over all event lines: each line is hashed together with the previous hash. */
  readonly chain: string;
}

/** An append that was read from an archive. */
export interface ArchivedRecord extends Pick<EventFacts, "id" | "key" | "by" | "at" | "parents"> {
  readonly events: readonly RecordedEvent[];
  /** The value of the hash chain after the append's last event. */
  readonly chain: string;
}

const AS_RECORDED = { read: ([, data]: RecordedEvent) => toTaggedJson(data) };

/** The events of a record as they were recorded. Throws `BAD_MESSAGE`. */
export function archivedEvents(record: StoredRecord): ArchivedEvent[] {
  return eventsOf(AS_RECORDED, record);
}

/** Like {@link archivedEvents}, but decrypts the events. Returns an empty list if their key is forgotten. */
export async function decryptedEvents(
  keys: PersonalKeys,
  record: StoredRecord,
): Promise<ArchivedEvent[]> {
  return (await unlessForgotten(Promise.resolve(clearEventsOf(keys, AS_RECORDED, record)))) ?? [];
}

/**
 * Validates an archive line by line: appends are ordered and complete, ids are unique, causes precede their effects, every value is
 * readable, and the summary matches. Throws `BAD_MESSAGE` with the line number.
 */
export class ArchiveCheck {
  readonly #ids = new Set<string>();
  readonly #later = new Set<string>();
  #line = 0;
  #records = 0;
  #events = 0;
  #first = 0;
  #last: ArchivedEvent | undefined;
  #chain = "";
  #summary: ArchiveSummary | undefined;

  /** The hash of the lines so far. */
  get chain(): string {
    return this.#chain;
  }

  /** The summary of the lines checked so far, as the archive's last line must state it. */
  summary(journal: string): ArchiveSummary {
    return {
      journal,
      events: this.#events,
      records: this.#records,
      first: this.#first,
      last: this.#last?.sequence ?? 0,
      chain: this.#chain,
    };
  }

  /** Checks a line and returns its event, or undefined for the summary line. */
  take(line: string): ArchivedEvent | undefined {
    this.#line++;
    if (this.#summary) throw this.#bad("there is more data after the end");
    const content = this.#parse(line);
    if ("end" in content) {
      this.#end(content.end as ArchiveSummary);
      return undefined;
    }
    const event = content as unknown as ArchivedEvent;
    this.#checkShape(event);
    this.#checkPlace(event);
    this.#checkCauses(event);
    this.#chain = createHash("sha256").update(this.#chain).update(line).digest("hex");
    this.#last = event;
    this.#events++;
    return event;
  }

  /** Returns the archive's summary. Throws `BAD_MESSAGE` if there was no summary line, which means that the archive is truncated. */
  whole(): ArchiveSummary {
    if (this.#summary) return this.#summary;
    throw this.#bad("the archive ends without its last line: it is not whole");
  }

  #parse(line: string): Record<string, unknown> {
    if (isDeeperJson(line, MAX_NESTING))
      throw this.#bad(`it is nested more than ${MAX_NESTING} levels deep`);
    const content = ifReadable((): unknown => JSON.parse(line));
    if (typeof content === "object" && content !== null) return content as Record<string, unknown>;
    throw this.#bad("it is no JSON object");
  }

  #checkShape({
    sequence,
    index,
    key,
    type,
    version,
    data,
    parents,
    at,
    id,
    by,
  }: ArchivedEvent): void {
    const numbers = [sequence, index, version, at].every((number) => Number.isSafeInteger(number));
    const texts = [key, type, id, by].every((text) => typeof text === "string");
    const list = Array.isArray(parents) && parents.every((parent) => typeof parent === "string");
    if (!numbers || !texts || !list || data === undefined) throw this.#bad("it is no event");
    try {
      fromTaggedJson(data);
    } catch (cause) {
      throw this.#bad(`its data cannot be read: ${cause instanceof Error ? cause.message : ""}`);
    }
  }

  #checkPlace({ sequence, index, key, id, parents }: ArchivedEvent): void {
    const last = this.#last;
    if (index === 0) {
      if (last && sequence <= last.sequence)
        throw this.#bad(`sequence ${sequence} does not come after ${last.sequence}`);
      this.#records++;
      this.#first ||= sequence;
      return;
    }
    const whole =
      last?.sequence === sequence &&
      last.index === index - 1 &&
      last.key === key &&
      parents.length === 1;
    if (!whole || parents[0] !== last.id)
      throw this.#bad(`event ${id} does not follow the one before of its append`);
  }

  #checkCauses({ key, id, parents }: ArchivedEvent): void {
    const own = `${id}\n${key}`; // ids are unique within their key
    if (this.#ids.has(own)) throw this.#bad(`id ${id} occurs twice in key ${key}`);
    if (this.#later.has(own)) throw this.#bad(`event ${id} comes after one that it has caused`);
    this.#ids.add(own);
    for (const parent of parents) {
      const cause = `${parent}\n${key}`;
      if (!this.#ids.has(cause)) this.#later.add(cause); // the parent is in another key, was purged, or has not appeared yet
    }
  }

  #end(said: ArchiveSummary): void {
    const found = this.summary(said?.journal);
    for (const name of ["events", "records", "first", "last", "chain"] as const) {
      if (said[name] !== found[name]) {
        throw this.#bad(`its end says ${name} ${String(said[name])}, but it is ${found[name]}`);
      }
    }
    this.#summary = said;
  }

  #bad(why: string): MeshError {
    return new MeshError("BAD_MESSAGE", `Line ${this.#line} of the archive: ${why}.`);
  }
}

/** Yields an archive's lines without the byte order mark, `\r` and empty lines that a text editor may have added. */
export async function* linesOfArchive(
  lines: AsyncIterable<string> | Iterable<string>,
): AsyncGenerator<string, void, undefined> {
  for await (const line of lines) {
    const written = line.replace(/^\uFEFF/, "").replace(/\r$/, "");
    if (written !== "") yield written;
  }
}

/** Yields the validated appends of an archive, and returns its summary. Throws `BAD_MESSAGE`. */
export async function* archivedRecords(
  lines: AsyncIterable<string> | Iterable<string>,
): AsyncGenerator<ArchivedRecord, ArchiveSummary, undefined> {
  const check = new ArchiveCheck();
  let open: ArchivedEvent[] = [];
  let chain = "";
  for await (const line of linesOfArchive(lines)) {
    const event = check.take(line);
    if (open.length > 0 && event?.index !== open.length) {
      yield recordOf(open, chain);
      open = [];
    }
    if (event) open.push(event);
    ({ chain } = check);
  }
  return check.whole();
}

function recordOf(events: readonly ArchivedEvent[], chain: string): ArchivedRecord {
  const [{ id, key, by, at, parents }] = events as readonly [ArchivedEvent];
  const recorded = events.map(({ type, data, version }): RecordedEvent => [
    type,
    fromTaggedJson(data),
    version,
  ]);
  return { id, key, by, at, parents, events: recorded, chain };
}
