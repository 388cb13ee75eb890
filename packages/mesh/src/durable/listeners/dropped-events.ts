/** Why an event has ended without a task. */
export type DropCause = "skipped" | "debounced";

/** The change of a position that records some dropped events of one key. */
export type Dropped = readonly ["dropped", key: number, sequences: number[], cause: DropCause];

const RECORD_BYTES = 30; // the sizes of a record and of each of its events in a snapshot
const EVENT_BYTES = 5;

/** Remembers the events that a listener has dropped, for searches only. It does no I/O. */
export class DroppedEvents {
  /** Oldest first. */
  records: Dropped[] = [];
  bytes = 0;

  add(record: Dropped): void {
    this.records.push(record);
    this.bytes += bytesOf(record);
  }

  /** Forgets the events after a sequence, because they are read again. */
  rewind(to: number): void {
    this.bytes = 0;
    for (const [kind, key, sequences, cause] of this.records.splice(0)) {
      const kept = sequences.filter((one) => one <= to);
      if (kept.length > 0) this.add([kind, key, kept, cause]);
    }
  }

  /** Forgets the oldest records until the others fit into `maxBytes`. */
  trim(maxBytes: number): void {
    let count = 0;
    while (this.bytes > maxBytes) this.bytes -= bytesOf(this.records[count++]!);
    this.records = this.records.slice(count);
  }
}

function bytesOf([, , sequences]: Dropped): number {
  return RECORD_BYTES + sequences.length * EVENT_BYTES;
}
