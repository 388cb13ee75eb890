import { raceSignal } from "@plexus/core";
import { holdersOf, type Holder, type Mesh, type TopicInfo, type TopicLag } from "@plexus/mesh";
import { plural, shellWord, uptime } from "../terminal/output.ts";
import { notChecked, type Check } from "./check.ts";

const check = "listeners";
const MOST_NAMED = 10;
const WITHIN_MS = 3_000;

const HOLDS: Record<Holder["reason"], string> = {
  keep: "The topic cannot delete at its keep, and grows.",
  full: "The topic is full or nearly so, and a full topic refuses its publishers.",
};

/** Warns of subscribers that hold a topic's events back, and of listeners that lack a host. */
export async function listenerChecks(mesh: Mesh): Promise<Check[]> {
  const unchecked: Check[] = [];
  const readTopic = async (info: TopicInfo) => {
    const lags = await mesh.topics.lag(info.topic).catch((error: unknown) => {
      unchecked.push(notChecked(`listeners of ${info.topic}`, error));
      return [];
    });
    return { lags, holders: holdersOf(info, lags) };
  };
  const read = async () => Promise.all((await mesh.topics.list()).map(readTopic));
  let topics;
  try {
    topics = await raceSignal(read(), AbortSignal.timeout(WITHIN_MS));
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
  const holders = topics.flatMap((one) => one.holders);
  const orphans = topics
    .flatMap((one) => one.lags)
    .filter(
      ({ agent, replacedBy, pending, ackPending }) =>
        agent && !replacedBy && pending + ackPending > 0,
    )
    .filter(({ topic, subscription }) => !hosted.has(`${topic} ${subscription}`));
  return [
    ...holders.slice(0, MOST_NAMED).map(holderCheck),
    ...orphans.slice(0, MOST_NAMED).map(orphanCheck),
    ...unchecked.slice(0, MOST_NAMED),
  ];
}

function holderCheck({ lag, reason, command }: Holder): Check {
  const { topic, subscription, oldestMs, paused } = lag;
  const which = `${shellWord(topic)} ${subscription}`;
  const mend = paused
    ? `Resume it with plexus topic resume ${which}.`
    : `Start it, or see what it waits for with plexus topic stuck ${which}.`;
  return {
    check: "held events",
    status: "warn",
    detail: `${subscription} holds back the last ${uptime(oldestMs / 1_000)} of topic ${topic}. ${HOLDS[reason]}`,
    remedy: `${mend} If it is forgotten, remove it and give up its open events: ${command}`,
  };
}

function orphanCheck({ topic, subscription, pending, ackPending }: TopicLag): Check {
  return {
    check,
    status: "warn",
    detail: `${subscription} has ${plural(pending + ackPending, "open event")} of topic ${topic} and no host.`,
    remedy: `Start a host, or give its successor replaces: "${subscription}". To remove it and give up its open events: plexus topic remove ${shellWord(topic)} ${subscription}`,
  };
}
