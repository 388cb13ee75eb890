import { raceSignal } from "@plexus/core";
import type { Mesh, TopicLag } from "@plexus/mesh";
import { plural, shellWord } from "../terminal/output.ts";
import { notChecked, type Check } from "./check.ts";

const check = "listeners";
const MOST_NAMED = 10;
const WITHIN_MS = 3_000;

/** Warns of listeners that have open events and no host. */
export async function listenerChecks(mesh: Mesh): Promise<Check[]> {
  const unchecked: Check[] = [];
  const read = async () => {
    const lagOf = ({ topic }: { topic: string }) =>
      mesh.topics.lag(topic).catch((error: unknown) => {
        unchecked.push(notChecked(`listeners of ${topic}`, error));
        return [];
      });
    return (await Promise.all((await mesh.topics.list()).map(lagOf))).flat();
  };
  let lags;
  try {
    lags = await raceSignal(read(), AbortSignal.timeout(WITHIN_MS));
  } catch (error) {
    return [notChecked(check, error)];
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
    .map(orphanCheck)
    .concat(unchecked.slice(0, MOST_NAMED));
}

function orphanCheck({ topic, subscription, pending, ackPending }: TopicLag): Check {
  return {
    check,
    status: "warn",
    detail: `${subscription} has ${plural(pending + ackPending, "open event")} of topic ${topic} and no host.`,
    remedy: `Start a host, or give its successor replaces: "${subscription}". To remove it and give up its open events: plexus topic remove ${shellWord(topic)} ${subscription}`,
  };
}
