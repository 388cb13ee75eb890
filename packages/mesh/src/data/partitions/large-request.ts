import { KINDS, MeshError, type Envelope } from "@plexus/core";
import { pullRequest } from "../../runtime/parts/incoming-transfers.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import type { HostedPartition } from "./hosted-partition.ts";
import { moved } from "./partition-log.ts";
import type { PartitionSet } from "./partition-set.ts";

/** Pulls the large request that an envelope announces. If it does not arrive, its caller is told to ask again. */
export async function fetchRequest(
  runtime: Runtime,
  partitions: PartitionSet,
  partition: HostedPartition,
  head: Envelope,
  reply: string | undefined,
): Promise<Envelope> {
  if (head.kind !== KINDS.large) {
    throw new MeshError("BAD_MESSAGE", "Only requests belong on this subject.");
  }
  const whole = await pullRequest(runtime, head, reply, () => partitions.all.includes(partition));
  if (whole === undefined) throw moved(partition);
  return whole;
}
