import { KINDS, MeshError, isAssistantContract, type Envelope } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { pullRequest } from "../../runtime/parts/incoming-transfers.ts";
import { roomForRequest } from "../../runtime/parts/room.ts";
import type { HostedPartition } from "./hosted-partition.ts";
import type { OpenRequest } from "./open-requests.ts";
import { moved } from "./partition-log.ts";
import type { PartitionSet } from "./partition-set.ts";

/**
 * Pulls the large request that an envelope announces, and returns it with the memory that it has reserved. If it does not arrive, its
 * caller is told to ask again.
 */
export async function fetchRequest(
  partitions: PartitionSet,
  partition: HostedPartition,
  head: Envelope,
  request: OpenRequest,
): Promise<[Envelope, Disposable]> {
  if (head.kind !== KINDS.large) {
    throw new MeshError("BAD_MESSAGE", "Only requests belong on this subject.");
  }
  const leaf = isAssistantContract(partition.host.contract); // an assistant answers as soon as it has stored a message
  const room = roomForRequest(partition.entity, head, { leaf });
  try {
    const wanted = (): boolean =>
      !partition.refusalOf?.(head) &&
      nowMs() < request.untilMs &&
      partitions.all.includes(partition);
    const { runtime } = partition.host.services;
    const whole = await pullRequest(runtime, head, request.reply, room, wanted);
    if (whole === undefined) throw partition.refusalOf?.(head) ?? moved(partition);
    return [whole, room];
  } catch (error) {
    room[Symbol.dispose]();
    throw error;
  }
}
