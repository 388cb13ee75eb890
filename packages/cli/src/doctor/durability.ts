import { FLUSHING_BROKER, compareVersions } from "@plexus/core";
import type { BrokerReport, JetStreamReport } from "@plexus/mesh";
import { okOrWarn, type Check } from "./check.ts";
import type { JetStreamSettings } from "./settings.ts";

/** The flush interval of the broker of `plexus dev`, in seconds. Intervals up to this get no warning. */
const DEV_INTERVAL_S = 1;
const FLUSH =
  "For production, set sync_interval: always in the jetstream block of every server, and restart them one by one.";
const MONITOR = "Name its monitoring endpoint with --monitor http://host:8222.";

/** Seconds between two flushes. */
type Sync = number | "always" | "unknown";

/** Reports the durability tier. dev: 1 replica. standard: 3 replicas. strict: 3 replicas, and each write is on disk before its ack. */
export function durabilityCheck(
  report: BrokerReport,
  { servers, threeReplicas }: JetStreamReport,
  settings: JetStreamSettings | undefined,
): Check {
  const check = "durability";
  const { cluster } = report;
  if (servers === undefined) {
    return { check, status: "unknown", detail: "it depends on how many servers keep the streams" };
  }
  const sync = syncOf(settings);
  const setting = `sync_interval ${sync}${typeof sync === "number" ? " s" : ""}`;
  if (sync === "always" && compareVersions(report.version, FLUSHING_BROKER) < 0) {
    return {
      check,
      status: "warn",
      detail: `tier ${threeReplicas ? "strict" : "dev"} (${setting}), but nats-server ${report.version} does not flush the folder of a new file: on some file systems, a power failure may lose confirmed writes`,
      remedy: `Upgrade nats-server to ${FLUSHING_BROKER} or newer.`,
    };
  }
  if (!threeReplicas) {
    const why =
      cluster === undefined ? "one server" : `cluster ${cluster} cannot place three replicas`;
    const power =
      sync === "always"
        ? "a power failure loses nothing"
        : "a power failure may lose confirmed writes";
    const detail = `tier dev (${why}; ${setting}): what is stored survives a restart, not the loss of ${cluster === undefined ? "the" : "another"} server; ${power}`;
    if (sync === "unknown")
      return { check, status: "unknown", detail, remedy: `${MONITOR} ${FLUSH}` };
    return okOrWarn(check, sync === "always" || sync <= DEV_INTERVAL_S, detail, FLUSH);
  }
  const replicated = `cluster ${cluster} places three replicas; ${setting}`;
  if (sync === "unknown") {
    return {
      check,
      status: "unknown",
      detail: `tier standard or strict (${replicated})`,
      remedy: MONITOR,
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

function syncOf(settings: JetStreamSettings | undefined): Sync {
  if (settings?.sync_always) return "always";
  return settings?.sync_interval ? settings.sync_interval / 1e9 : "unknown";
}
