import { isMeshError, type Agent } from "@plexus/core";
import { ignoring } from "../../base/expected-errors.ts";
import type { TopicServices } from "../../messaging/topics/services.ts";
import type { TaskServices } from "../tasks/services.ts";
import { PositionLog } from "./position-log.ts";
import { lagOf } from "./status.ts";
import { listenerAt, listeningHosts, positionSubject } from "./subscription.ts";

const FIRST_LOOK_MS = 2_000;
const LOOK_AGAIN_MS = 30_000; // the former hosts of a rolling deploy end later, and events pile up only then

/** Warns once of each of an agent's listeners that has open events and no host. It looks again only while the contract lacks one. */
export function watchOrphans(
  tasks: TaskServices,
  session: { readonly topics: { readonly services: TopicServices } },
  contract: Agent,
  isHosted: () => boolean,
): void {
  const { log } = tasks.runtime;
  const agent = contract.name;
  const warned = new Set<string>();

  /** Returns true if a listener may still lose its hosts or get events. */
  async function look(): Promise<boolean> {
    let isOpen = false;
    for (const subject of await tasks.js.subjects(
      tasks.store.tasks,
      positionSubject(tasks, agent, "*", "*"),
    )) {
      const { capability, topic } = listenerAt(subject);
      const name = `${agent}.${capability}`;
      if (warned.has(subject) || contract.capabilities[capability]?.on?.topic.name === topic)
        continue;
      const isListening = listeningHosts(tasks.runtime, agent, capability, topic).length > 0;
      const open = isListening ? 0 : await openEvents(subject, capability, topic);
      isOpen ||= open === 0;
      if (open === 0 || open === "replaced") continue;
      warned.add(subject);
      const text = `${name} has ${open} open events of topic ${topic} and no host. Give its successor on: { replaces: "${name}" }, or remove it with plexus topic remove`;
      log.warn({ subscription: name, topic }, text);
    }
    return isOpen;
  }

  async function openEvents(
    subject: string,
    capability: string,
    topic: string,
  ): Promise<number | "replaced"> {
    const positionLog = new PositionLog(tasks, subject);
    const position = await positionLog.read();
    if (positionLog.copyOf !== undefined) return "replaced";
    if (position === undefined) return 0;
    const topics = session.topics.services;
    const reading = lagOf(
      { tasks, topics, agent, capability, topic, log: positionLog, position },
      1,
    );
    const lag = await reading.catch(ignoring("UNAUTHORIZED")); // the role may have lost the topic with the listener
    return lag ? lag.pending + lag.ackPending : position.open;
  }

  async function repeat(): Promise<void> {
    if (!isHosted() || tasks.closed) return;
    const again = await look().catch((err: unknown) => {
      log.debug({ err, agent }, "listeners without a host are not looked for");
      return !isMeshError(err, "UNAUTHORIZED");
    });
    if (again) setTimeout(() => void repeat(), LOOK_AGAIN_MS).unref();
  }

  setTimeout(() => void repeat(), FIRST_LOOK_MS).unref();
}
