import type { StreamConfig, StreamInfo } from "@nats-io/jetstream";
import { MeshError } from "@plexus/core";
import type { Streams } from "./streams.ts";

const MARK = "plexus.moving";

/** Returns metadata that flags a new isolated stream until the shared streams' work is moved in: a role cannot check those streams. */
export function markedIf(moving: boolean): Partial<StreamConfig> {
  return moving ? { metadata: { [MARK]: "true" } } : {};
}

/** Throws `INVALID_CONTRACT` if an isolated stream is flagged as still waiting for its work to be moved from the shared streams. */
export function assertMoved({ config }: StreamInfo): void {
  if (!config.metadata?.[MARK]) return;
  const text = `The move of ${config.name.split("~")[1]} out of the shared streams is not finished, and work may still wait there. As an admin, repeat plexus auth push, provision() or mesh.isolate().`;
  throw new MeshError("INVALID_CONTRACT", text);
}

/** Removes the flag that says that work is still being moved into an isolated stream, if the stream has the flag. */
export async function unmark(streams: Streams, stream: string): Promise<void> {
  const { [MARK]: marked, ...metadata } = (await streams.info(stream))?.config.metadata ?? {};
  if (marked) await streams.update(stream, { metadata });
}
