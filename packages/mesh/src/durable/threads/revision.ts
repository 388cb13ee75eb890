import type { PartitionLog } from "../../data/partitions/partition-log.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { recordsSuffix } from "./record.ts";

/** The last record and snapshot of a thread that has not changed since its last owner released it. */
export interface Unchanged {
  readonly record: StoredMessage;
  /** The sequence of the last snapshot as that owner knew it, so that the snapshot need not be fetched. */
  readonly snapshot: number;
}

/** Builds a thread's revision from its position and the sequences of its last record and last snapshot. */
export function revisionOf(position: number, sequence: number, snapshot: number): string {
  return `${position}@${sequence}@${snapshot}`;
}

/** Returns a thread's end if it still has this revision. Only records are checked, since no snapshot is stored without new records. */
export async function unchangedSince(
  revision: string,
  journal: PartitionLog,
  thread: string,
): Promise<Unchanged | undefined> {
  const [, sequence, snapshot] = revision.split("@").map(Number);
  const [record] = await journal.lastOf([recordsSuffix(thread)]);
  return record && record.sequence === sequence ? { record, snapshot: snapshot! } : undefined;
}
