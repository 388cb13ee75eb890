import type { StoredRecord, StoredThread } from "@plexus/core";

/** The binary values of a state are views of its records, and a node may change them. */
const copyOf = (bytes: Uint8Array): Uint8Array => new Uint8Array(bytes);

/** A copy in memory of a thread's last snapshot and later records. The owner adds each record and snapshot that it writes. */
export class ThreadCopy {
  #snapshot: StoredThread["snapshot"];
  #records: StoredRecord[];

  constructor({ snapshot, records }: StoredThread) {
    this.#snapshot = snapshot; // decoding copies its parts
    this.#records = records.map(({ position, bytes }) => ({ position, bytes: copyOf(bytes) }));
  }

  get position(): number {
    return (this.#records.at(-1) ?? this.#snapshot)?.position ?? 0;
  }

  get stored(): StoredThread {
    return { snapshot: this.#snapshot, records: this.#records };
  }

  add(records: readonly Uint8Array[]): void {
    for (const bytes of records)
      this.#records.push({ position: this.position + 1, bytes: copyOf(bytes) });
  }

  snapshot(position: number, parts: readonly Uint8Array[]): void {
    this.#snapshot = { position, parts };
    this.#records = this.#records.filter((one) => one.position > position);
  }
}
