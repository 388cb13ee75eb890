import { hash } from "node:crypto";
import { describeAgent, type Agent, type Listening } from "@plexus/core";
import type { TopicServices } from "../../messaging/topics/services.ts";
import type { InstanceInfo, Peer } from "../../runtime/directory.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import type { TaskServices } from "../tasks/services.ts";

/** The subscription of one listening capability, as its host knows it. */
export interface ListenerSubscription {
  readonly contract: Agent;
  readonly capability: string;
  /** `agent.capability` */
  readonly name: string;
  readonly on: Listening;
  readonly tasks: TaskServices;
  readonly topics: TopicServices;
}

/** The field of an instance's record that announces its listening capabilities. */
export function listensInfo(contract: Agent): Pick<InstanceInfo, "listens"> {
  if (!Object.values(contract.capabilities).some(({ on }) => on)) return {};
  const listens: Record<string, { topic: string; schema: string }> = {};
  for (const [name, { on, input }] of Object.entries(describeAgent(contract).capabilities)) {
    if (on)
      listens[name] = { topic: on, schema: hash("sha256", JSON.stringify(input)).slice(0, 8) };
  }
  return { listens };
}

/** The live instances whose capability listens to a topic. */
export function listeningHosts(
  { directory }: Runtime,
  agent: string,
  capability: string,
  topic: string,
): Peer[] {
  return directory
    .candidates(agent, capability)
    .filter(({ info }) => info.listens?.[capability]?.topic === topic);
}

/** The subject of a subscription's position. The agent and the capability may be wildcards. */
export function positionSubject(
  { runtime }: TaskServices,
  agent: string,
  capability: string,
  topic: string,
): string {
  return runtime.subjects.position(agent, capability, topic.replaceAll(".", "+"));
}
