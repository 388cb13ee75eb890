import { KINDS, MeshError, isAssistantContract, type Envelope } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { pullRequest } from "../../runtime/parts/incoming-transfers.ts";
import { roomForRequest } from "../../runtime/parts/room.ts";
import { readSentCommand } from "./command.ts";
import type { HostedPartition } from "./hosted-partition.ts";
import type { OpenRequest } from "./open-requests.ts";
import { moved } from "./partition-log.ts";
import type { PartitionSet } from "./partition-set.ts";

interface Upload {
  readonly partition: HostedPartition;
  readonly head: Envelope;
  readonly room: Disposable;
  refusal?: Error;
  /** Refusals by command id. The id is in the payload, so they are checked after the pull. */
  refusalsById?: Map<string, Error>;
}

/** The large requests that wait for memory, or are being pulled. */
const uploads = new Set<Upload>();

/** Rejects a key's commands of one name whose input has not arrived yet. Returns false if there are none. */
export function refuseUploads(
  owner: HostedPartition,
  key: string,
  name: string,
  reason: Error,
  id?: string,
): boolean {
  const meant = [...uploads].filter(
    ({ partition, head }) => partition === owner && head.recipient === key && head.name === name,
  );
  for (const upload of meant) {
    if (id === undefined) {
      upload.refusal = reason;
      upload.room[Symbol.dispose]();
    } else (upload.refusalsById ??= new Map()).set(id, reason);
  }
  return meant.length > 0;
}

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
  const upload: Upload = { partition, head, room };
  uploads.add(upload);
  try {
    const wanted = (): boolean =>
      !upload.refusal && nowMs() < request.untilMs && partitions.all.includes(partition);
    const { runtime } = partition.host.services;
    const whole = await pullRequest(runtime, head, request.reply, room, wanted);
    if (upload.refusal) throw upload.refusal;
    if (whole === undefined) throw moved(partition);
    const refusal = upload.refusalsById?.get(readSentCommand(whole).id);
    if (refusal) throw refusal;
    return [whole, room];
  } catch (error) {
    room[Symbol.dispose]();
    throw error;
  } finally {
    uploads.delete(upload);
  }
}
