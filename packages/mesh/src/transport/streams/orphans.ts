import { StorageType, type JetStreamManager } from "@nats-io/jetstream";
import { sleep } from "@plexus/core";
import type { LinkOptions } from "../connection/link.ts";
import { withMeshStreams } from "./with-streams.ts";

/** The servers of a cluster tell each other what an account uses every 1.5 s. */
const LOOK_AGAIN_MS = 2_000;
const NEW_MS = 10 * 60_000;

/**
 * The bytes that the servers of a new cluster store for the account in streams that the cluster does not know. A server that was started
 * on a single broker's store has such streams, and deletes them after 30 s. Rejects with `NOT_CONNECTED` or `UNAUTHORIZED`.
 */
export function orphanedBytes(mesh: string, options: Omit<LinkOptions, "name">): Promise<number> {
  const failure = "The streams cannot be listed";
  return withMeshStreams(
    mesh,
    { ...options, name: "plexus-orphans" },
    failure,
    async (_, manager) => {
      // A cluster without streams may be so new that its servers have not reported their usage yet.
      const isEmpty = (await manager.getAccountInfo()).streams === 0;
      if (!isEmpty && (await unexplained(manager)) === 0) return 0;
      await sleep(LOOK_AGAIN_MS);
      return unexplained(manager);
    },
  );
}

/**
 * Returns the account's stored bytes that no known stream explains. The account's total lags and drifts, so only a large difference counts,
 * and only if no stream is old.
 */
async function unexplained(manager: JetStreamManager): Promise<number> {
  const account = await manager.getAccountInfo();
  const streams = await Array.fromAsync(manager.streams.list());
  const isOld = streams.some(({ created, ts }) => Date.parse(ts!) - Date.parse(created) > NEW_MS);
  const silent = streams.length < account.streams || streams.some((one) => !one.cluster?.leader);
  if (isOld || silent) return 0;
  const known = streams
    .filter(({ config }) => config.storage === StorageType.File)
    .reduce((sum, { config, state }) => sum + state.bytes * config.num_replicas, 0);
  return account.storage > 2 * known ? account.storage - known : 0;
}
