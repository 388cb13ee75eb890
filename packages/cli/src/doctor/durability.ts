import type { BrokerReport, JetStreamReport } from "@plexus/mesh";
import { okOrWarn, type Check } from "./check.ts";

const MONITOR_PORT = 8222;
/** Timeouts in ms for the monitoring endpoint. A guessed port is often filtered, but a port that the user names is worth waiting for. */
const GUESSED_MS = 1_000;
const NAMED_MS = 10_000;
/** The flush interval of the broker of `plexus dev`, in seconds. Intervals up to this get no warning. */
const DEV_INTERVAL_S = 1;
const FLUSH =
  "For production, set sync_interval: always in the jetstream block of every server, and restart them one by one.";

/** Seconds between two flushes. */
type Sync = number | "always" | "unknown";

/** Reports the durability tier. dev: 1 replica. standard: 3 replicas. strict: 3 replicas, and each write is on disk before its ack. */
export async function durabilityCheck(
  report: BrokerReport,
  { servers, threeReplicas }: JetStreamReport,
  monitor: string | undefined,
): Promise<Check> {
  const check = "durability";
  const { cluster } = report;
  if (servers === undefined) {
    return { check, status: "unknown", detail: "it depends on how many servers keep the streams" };
  }
  const sync = await syncSetting(report, monitor);
  const setting = `sync_interval ${sync}${typeof sync === "number" ? " s" : ""}`;
  if (!threeReplicas) {
    const why =
      cluster === undefined ? "one server" : `cluster ${cluster} cannot place three replicas`;
    const power =
      sync === "always"
        ? "a power failure loses nothing"
        : "a power failure may lose confirmed writes";
    const detail = `tier dev (${why}; ${setting}): what is stored survives a restart, not the loss of ${cluster === undefined ? "the" : "another"} server; ${power}`;
    return okOrWarn(check, typeof sync !== "number" || sync <= DEV_INTERVAL_S, detail, FLUSH);
  }
  const replicated = `cluster ${cluster} places three replicas; ${setting}`;
  if (sync === "unknown") {
    return {
      check,
      status: "unknown",
      detail: `tier standard or strict (${replicated})`,
      remedy: "Name its monitoring endpoint with --monitor http://host:8222.",
    };
  }
  if (sync === "always") {
    return {
      check,
      status: "ok",
      detail: `tier strict (${replicated} on the server asked): survives the loss of a server, also of power everywhere`,
    };
  }
  return {
    check,
    status: "warn",
    detail: `tier standard (${replicated}): a power failure, even of one server, may lose confirmed writes`,
    remedy: FLUSH,
  };
}

/** Reads the server's `sync_interval`, which only its monitoring endpoint reports. */
async function syncSetting(
  { address, serverId, cluster }: BrokerReport,
  monitor: string | undefined,
): Promise<Sync> {
  const host = new URL(`nats://${address}`).hostname;
  const url = `${monitor ?? `http://${host}:${MONITOR_PORT}`}/varz`;
  try {
    const signal = AbortSignal.timeout(monitor === undefined ? GUESSED_MS : NAMED_MS);
    const response = await fetch(url, { signal });
    const varz = (await response.json()) as {
      server_id?: string;
      cluster?: { name?: string };
      jetstream?: { config?: { sync_interval?: number; sync_always?: boolean } };
    };
    // An endpoint that the user names may belong to another server of the cluster, because the client picks among the servers.
    const neighbour = monitor !== undefined && cluster !== undefined;
    const isOurs = varz.server_id === serverId || (neighbour && varz.cluster?.name === cluster);
    const config = isOurs ? varz.jetstream?.config : undefined;
    if (config === undefined) return "unknown";
    return config.sync_always ? "always" : (config.sync_interval ?? 0) / 1e9;
  } catch {
    return "unknown";
  }
}
