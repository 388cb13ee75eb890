import type { BrokerReport } from "@plexus/mesh";

const MONITOR_PORT = 8222;
/** Timeouts in ms for the monitoring endpoint. A guessed port is often filtered, but a port that the user names is worth waiting for. */
const GUESSED_MS = 1_000;
const NAMED_MS = 10_000;

export interface JetStreamSettings {
  readonly sync_interval?: number;
  readonly sync_always?: boolean;
  readonly max_storage?: number;
}

/** Reads the server's settings, which only its monitoring endpoint reports. */
export async function jetstreamSettings(
  { address, serverId, cluster }: BrokerReport,
  monitor: string | undefined,
): Promise<JetStreamSettings | undefined> {
  const host = new URL(`nats://${address}`).hostname;
  const url = `${monitor ?? `http://${host}:${MONITOR_PORT}`}/varz`;
  try {
    const signal = AbortSignal.timeout(monitor === undefined ? GUESSED_MS : NAMED_MS);
    const response = await fetch(url, { signal });
    const varz = (await response.json()) as {
      server_id?: string;
      cluster?: { name?: string };
      jetstream?: { config?: JetStreamSettings };
    };
    // An endpoint that the user names may belong to another server of the cluster, because the client picks among the servers.
    const neighbour = monitor !== undefined && cluster !== undefined;
    const isOurs = varz.server_id === serverId || (neighbour && varz.cluster?.name === cluster);
    return isOurs ? varz.jetstream?.config : undefined;
  } catch {
    return undefined;
  }
}
