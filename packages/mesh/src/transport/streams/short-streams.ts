import { withMeshStreams } from "./with-streams.ts";
import type { LinkOptions } from "../connection/link.ts";
import { shortages, type ShortStream } from "./replicas.ts";

/**
 * Lists a mesh's streams that lack replicas, without joining the mesh. The list is always empty for a single broker. Rejects with
 * `NOT_CONNECTED` or `UNAUTHORIZED`.
 */
export function shortStreams(
  mesh: string,
  options: Omit<LinkOptions, "name">,
): Promise<ShortStream[]> {
  const failure = `The streams of mesh ${mesh} cannot be listed`;
  return withMeshStreams(mesh, { ...options, name: "plexus-replicas" }, failure, shortages);
}
