import type { JetStreamManager, StreamInfo } from "@nats-io/jetstream";
import { MeshError } from "@plexus/core";
import { Link, type LinkOptions } from "../connection/link.ts";
import { withholdForbidden } from "../connection/forbidden-subjects.ts";
import type { Listing } from "../jetstream/broker-api.ts";
import { belongsTo } from "./mesh-streams.ts";
import { apiOf, surveyStreams } from "./stream-list.ts";
import { managerOf } from "./streams.ts";

const API_TIMEOUT_MS = 5_000;
/** Each list with a silent stream takes 4 s, and an election takes up to 9 s. */
const LISTS = 3;
const deaf = { lost: () => undefined, restored: () => undefined, error: () => undefined };

/**
 * Runs `work` with a mesh's streams, over a connection that does not join the mesh. Rejects with `UNAUTHORIZED`, or with a `NOT_CONNECTED`
 * error whose message starts with `failure`.
 */
export async function withMeshStreams<T>(
  mesh: string,
  options: LinkOptions,
  failure: string,
  work: (own: Listing<StreamInfo>, manager: JetStreamManager) => T | Promise<T>,
): Promise<T> {
  const link = await Link.open(options, deaf);
  try {
    await withholdForbidden(link);
    const { found, silent } = await survey(link, mesh);
    const own = { found: found.filter((stream) => belongsTo(mesh, stream)), silent };
    return await work(own, await managerOf(link, API_TIMEOUT_MS));
  } catch (cause) {
    const why = cause instanceof Error ? cause.message : String(cause);
    throw new MeshError("NOT_CONNECTED", `${failure}: ${why}.`, { cause });
  } finally {
    await link.close();
  }
}

async function survey(link: Link, mesh: string): Promise<Listing<StreamInfo>> {
  if (!link.mayHaveJetStream) return { found: [], silent: [] };
  for (let lists = 1; ; lists++) {
    const listing = await surveyStreams(apiOf(link), mesh);
    if (listing.silent.length === 0 || lists === LISTS) return listing;
  }
}
