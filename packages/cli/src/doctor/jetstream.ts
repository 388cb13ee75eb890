import type { BrokerReport, JetStreamReport, ShortStream } from "@plexus/mesh";
import { okOrWarn, type Check } from "./check.ts";
import { accountChecks, accountLimitChecks } from "./account.ts";
import { durabilityCheck } from "./durability.ts";
import type { JetStreamSettings } from "./settings.ts";

const SKEW_MS = 100;
const REPLICAS = 3;
const IF_FULL = " Full servers elect no leader either: raise max_file_store, and restart them.";
const UNFINISHED_PRUNE: Check = {
  check: "audit trail",
  status: "warn",
  detail:
    "a prune is running or was killed: until one ends, the broker keeps only the records that the consumer plexus-keeper-… holds",
  remedy:
    "Run plexus prune again with your age for --audit. Until then, do not delete that consumer or change the stream's replicas.",
};

/** Checks JetStream, its domain, and the durability of the mesh's data. */
export function jetstreamChecks(
  report: BrokerReport,
  mesh: string,
  settings: JetStreamSettings | undefined,
  short: readonly ShortStream[] | undefined,
): Check[] {
  const { jetstream } = report;
  if ("why" in jetstream) {
    const remedy = jetstream.on
      ? "Allow the user and its account to use it; a cluster needs most of its servers, to elect a leader."
      : "Start nats-server with -js. Behind a leaf node, name the domain of the hub with --js-domain.";
    return [{ check: "JetStream", status: "fail", detail: jetstream.why, remedy }];
  }
  const domain = jetstream.domain === undefined ? "no domain" : `domain ${jetstream.domain}`;
  return [
    { check: "JetStream", status: "ok", detail: `API level ${jetstream.apiLevel}, ${domain}` },
    ...jetstream.otherDomains.map((other): Check => ({
      check: "domains",
      status: "fail",
      detail: `processes keep mesh ${mesh} in ${other === "" ? "a domain without a name" : `domain ${other}`}; this server's JetStream has ${domain}`,
      remedy:
        "Set PLEXUS_DOMAIN to the same domain for all processes of the mesh, and restart those in the other one.",
    })),
    ...accountChecks(jetstream, mesh),
    ...(jetstream.strays ?? []).map((name): Check => ({
      check: "isolation",
      status: "fail",
      detail: `${name} has streams of its own, but work for it waits in the shared ones`,
      remedy:
        "Give all processes the same PLEXUS_ISOLATED. Then provision the roles again, or call mesh.isolate().",
    })),
    ...(jetstream.unfinishedPrune ? [UNFINISHED_PRUNE] : []),
    ...(report.cluster === undefined ? [] : [replicaCheck(jetstream.servers, short)]),
    ...(report.cluster === undefined ? [] : accountLimitChecks(jetstream, settings?.max_storage)),
    skewCheck(jetstream),
    durabilityCheck(report, jetstream, settings),
  ];
}

/** Checks that each stream has three replicas. @param short the streams with fewer; undefined if this user may not list streams */
function replicaCheck(
  servers: number | undefined,
  short: readonly ShortStream[] | undefined,
): Check {
  const check = "replicas";
  const count = servers === undefined ? "" : `; servers with JetStream: ${servers}`;
  if (short !== undefined && short.length > 0) {
    const streams = short.map(({ stream, current, wanted }) => `${stream} ${current} of ${wanted}`);
    const down = short.filter(({ leaderless }) => leaderless).map(({ stream }) => stream);
    const outage = down.length === 0 ? "" : `; out of service without a leader: ${down.join(", ")}`;
    return {
      check,
      status: down.length === 0 ? "warn" : "fail",
      detail: `too few that are up to date: ${streams.join(", ")}${count}${outage}`,
      remedy: `Start the servers that are missing. Processes of the mesh then raise the replicas.${down.length === 0 ? "" : IF_FULL}`,
    };
  }
  if (servers !== undefined && servers < REPLICAS) {
    return {
      check,
      status: "warn",
      detail: `too few servers for three of each stream${count}`,
      remedy: "Start those that are missing: the next one lost may take streams with it.",
    };
  }
  if (short !== undefined)
    return { check, status: "ok", detail: `as many as there should be${count}` };
  return {
    check,
    status: "unknown",
    detail: `this user may not list streams${count}`,
    remedy: "Allow the user to publish on $JS.API.STREAM.LIST.",
  };
}

function skewCheck({ clockSkewMs, clockUncertaintyMs }: JetStreamReport): Check {
  const check = "clock";
  if (Number.isNaN(clockSkewMs)) {
    return {
      check,
      status: "unknown",
      detail: "the broker does not tell its time",
      remedy: "Allow the user to publish on $SYS.REQ.USER.INFO.",
    };
  }
  const detail = `the broker's clock is ${Math.abs(clockSkewMs).toFixed(1)} ms ${clockSkewMs < 0 ? "behind" : "ahead"} (± ${clockUncertaintyMs.toFixed(1)} ms)`;
  const remedy = "Latencies between hosts will be wrong: run an NTP client on both.";
  return okOrWarn(check, Math.abs(clockSkewMs) - clockUncertaintyMs <= SKEW_MS, detail, remedy);
}
