import { isMeshError, raceSignal, toMeshError } from "@plexus/core";
import type { Mesh, TopicLag } from "@plexus/mesh";
import { plural, shellWord } from "../terminal/output.ts";
import type { Check } from "./check.ts";

const check = "listeners";
const MOST_NAMED = 10;
const WITHIN_MS = 3_000;

/** Warns of listeners that have open events and no host. Says nothing to a user who may not list topics. */
export async function listenerChecks(mesh: Mesh): Promise<Check[]> {
  const read = async () =>
    (
      await Promise.all((await mesh.topics.list()).map(({ topic }) => mesh.topics.lag(topic)))
    ).flat();
  let lags;
  try {
    lags = await raceSignal(read(), AbortSignal.timeout(WITHIN_MS));
  } catch (error) {
    if (isMeshError(error, "UNAUTHORIZED")) return [];
    const detail = `Their open events were not counted. ${toMeshError(error).message}`;
    return [{ check, status: "unknown", detail }];
  }
  const hosted = new Set(
    mesh
      .agents()
      .flatMap(({ agent, listens = {} }) =>
        Object.entries(listens).map(([capability, { topic }]) => `${topic} ${agent}.${capability}`),
      ),
  );
  return lags
    .filter(
      ({ agent, replacedBy, pending, ackPending }) =>
        agent && !replacedBy && pending + ackPending > 0,
    )
    .filter(({ topic, subscription }) => !hosted.has(`${topic} ${subscription}`))
    .slice(0, MOST_NAMED)
    .map(orphanCheck);
}

function orphanCheck({ topic, subscription, pending, ackPending }: TopicLag): Check {
  return {
    check,
    status: "warn",
    detail: `${subscription} has ${plural(pending + ackPending, "open event")} of topic ${topic} and no host.`,
    remedy: `Start a host, or give its successor replaces: "${subscription}". If you no longer need it: plexus topic remove ${shellWord(topic)} ${subscription}`,
  };
}
