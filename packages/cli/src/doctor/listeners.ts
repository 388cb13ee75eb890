import { raceSignal } from "@plexus/core";
import {
  holdersOf,
  waitingWork,
  type Holder,
  type Mesh,
  type TopicInfo,
  type WaitingWork,
} from "@plexus/mesh";
import { describeWait } from "../terminal/waiting-work.ts";
import { shellWord, uptime } from "../terminal/output.ts";
import { notChecked, type Check } from "./check.ts";

const check = "listeners";
const MOST_NAMED = 10;
const WITHIN_MS = 3_000;
const TASKS_MS = 10_000; // the time to read why tasks wait

const HOLDS: Record<Holder["reason"], string> = {
  keep: "The topic cannot delete at its keep, and grows.",
  full: "The topic is full or nearly so, and a full topic refuses its publishers.",
};

/** Warns of subscribers that hold a topic's events back, and of all work that waits. */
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
  const holders = topics.flatMap((one) => one.holders);
  const lags = topics.flatMap((one) => one.lags);
  const waiting = await raceSignal(waitingWork(mesh, lags), AbortSignal.timeout(TASKS_MS)).then(
    (found) => found.map(waitingCheck),
    (error: unknown) => [notChecked("waiting work", error)],
  );
  return [
    ...holders.slice(0, MOST_NAMED).map(holderCheck),
    ...waiting.slice(0, MOST_NAMED),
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

function waitingCheck(work: WaitingWork): Check {
  const { kind, name, topic, reason } = work;
  const { detail, remedy } = describeWait(work);
  const forgotten =
    reason === "no host" && topic
      ? `Start a host, or give its successor replaces: "${name}". To remove it and give up its open events: plexus topic remove ${shellWord(topic)} ${name}`
      : undefined;
  const status = reason === "answer" ? "ok" : "warn";
  const title = kind === "failed turn" ? "failed turns" : `waiting ${kind}s`;
  return { check: topic ? check : title, status, detail, remedy: forgotten ?? remedy };
}
