import { whole } from "./stream-list.ts";
import { withMeshStreams } from "./with-streams.ts";
import type { LinkOptions } from "../connection/link.ts";

/**
 * Deletes all of a mesh's streams: topics, tasks, results, journals, leases and the registry. This is meant for throwaway meshes; processes
 * that are still connected lose their work. Returns the number of deleted streams. Rejects with `NOT_CONNECTED` or `UNAUTHORIZED`.
 */
export function eraseMesh(mesh: string, options: Omit<LinkOptions, "name">): Promise<number> {
  const failure = `Mesh ${mesh} is not erased, or not all of it`;
  return withMeshStreams(
    mesh,
    { ...options, name: "plexus-erase" },
    failure,
    async (listing, manager) => {
      const own = whole(listing);
      await Promise.all(own.map(({ config }) => manager.streams.delete(config.name)));
      return own.length;
    },
  );
}
