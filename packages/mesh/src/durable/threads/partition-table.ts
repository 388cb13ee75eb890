import type { Checkpointer } from "@plexus/core";

/** The registry of owned partitions, through which a thread's partition is looked up. */
export interface PartitionTable<Partition> extends Pick<Checkpointer, "read"> {
  /** The number of writes that these partitions have stored. */
  written: number;
  add(partition: Partition): void;
  remove(partition: Partition): void;
}
