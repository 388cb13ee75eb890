import { isMeshError, toMeshError } from "@plexus/core";
import {
  avoidViolations,
  whatStops,
  type BrokerReport,
  type CanaryStatus,
  type InstanceInfo,
} from "@plexus/mesh";
import { notChecked, type Check, type DoctorOptions } from "./check.ts";
import { deadLetterChecks } from "./dead-letters.ts";
import { listenerChecks } from "./listeners.ts";
import { loopChecks } from "./loops.ts";
import { openWorkChecks } from "./open-work.ts";
import { runChecks } from "./runs.ts";
import { storageChecks } from "./storage.ts";
import { joinMesh } from "../arguments/mesh-options.ts";

const MOST_NAMED = 10;
const STALL_REMEDY =
  "Remove the cause, and the host continues by itself. If the broker is healthy and has room, restart the host.";
const OF_MESH =
  "Its hosts, waiting runs, dead letters, listeners and store need a member of the mesh.";
const quiet = (): void => undefined;

/** Reports the running hosts' refusals by the broker and stalls, which each publishes in the registry, and runs they cannot continue. */
export async function hostChecks(
  { permissions, jetstream }: BrokerReport,
  options: DoctorOptions,
  storeLimit: number | undefined,
  role: string | undefined,
): Promise<Check[]> {
  const { publish, subscribe } = permissions.find(({ activity }) => activity === "join")!;
  // A role joins with narrower subjects than those that were tried.
  const isRefused = role === undefined && publish.length + subscribe.length > 0;
  if ("why" in jetstream || isRefused) return [notChecked("mesh", OF_MESH)];
  const joined = await joinMesh({ timeout: 2_000, ...options }, quiet, quiet).catch(refusalChecks);
  if (Array.isArray(joined)) return joined;
  await using mesh = joined;
  await avoidViolations(mesh);
  const stored = await Promise.all([
    runChecks(mesh),
    openWorkChecks(mesh),
    deadLetterChecks(mesh),
    listenerChecks(mesh),
    loopChecks(mesh),
    storageChecks(mesh, storeLimit),
  ]);
  return [
    ...mesh.agents().flatMap(problemsOf).slice(0, MOST_NAMED),
    ...stored.flat(),
    ...mesh.canaries.list().flatMap(canaryChecks),
  ];
}

/** Reports a share that has no effect, or that would keep all work from the next version. */
function canaryChecks({ agent, version, share, by, instances, ignored }: CanaryStatus): Check[] {
  if (ignored === undefined && (share < 1 || instances === 0)) return [];
  const detail =
    ignored ??
    `${agent} ${version} is a canary with a share of 100%, so no other version gets work.`;
  const how =
    by === undefined
      ? "start its instances without a share"
      : `run plexus agents canary end ${agent}`;
  return [
    {
      check: "canary",
      status: "warn",
      detail,
      remedy: `Before you deploy the next version, ${how}.`,
    },
  ];
}

/** Reports a join that has failed, which is a problem if a restore is in progress. */
function refusalChecks(error: unknown): Check[] {
  if (!isMeshError(error) || error.details !== "restoring")
    return [notChecked("mesh", `${OF_MESH} ${toMeshError(error).message}`)];
  return [{ check: "restore", status: "fail", detail: error.message }];
}

function problemsOf(info: InstanceInfo): Check[] {
  const check = "running host";
  const stalled: readonly unknown[] = Array.isArray(info.stalled) ? info.stalled : []; // written by another process, so check its type
  const lead = `Instance ${info.instance} is connected and makes no progress.`;
  return [
    ...whatStops(info).map(({ message }): Check => ({ check, status: "fail", detail: message })),
    ...stalled.map((why): Check => ({
      check,
      status: "fail",
      detail: `${lead} ${String(why)}`,
      remedy: STALL_REMEDY,
    })),
  ];
}
