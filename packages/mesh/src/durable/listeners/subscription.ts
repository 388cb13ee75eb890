import { hash } from "node:crypto";
import {
  describeAgent,
  resolveDurability,
  brokerSubject,
  topicPattern,
  type Agent,
  type Listening,
} from "@plexus/core";
import type { TopicServices } from "../../messaging/topics/services.ts";
import type { InstanceInfo, Peer } from "../../runtime/directory.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { addressOf } from "../../transport/tasks/task-lane.ts";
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
  /** Creates the watch of one dispatcher. A replay has neither. */
  watchAnswers?(): AnswerWaker;
}

/** Wakes the postponed tasks whose questions have closed. */
export interface AnswerWaker {
  asks(id: string): void;
  rests(id: string, delayMs: number): void;
  listed(postponed: ReadonlySet<string>): void;
  tick(): Promise<void>;
}

/** The field of an instance's record that announces its listening capabilities. */
export function listensInfo(contract: Agent, mesh: string): Pick<InstanceInfo, "listens"> {
  if (!Object.values(contract.capabilities).some(({ on }) => on)) return {};
  const listens: Record<string, NonNullable<InstanceInfo["listens"]>[string]> = {};
  for (const [name, { input }] of Object.entries(describeAgent(contract).capabilities)) {
    const { on } = contract.capabilities[name]!;
    if (on === undefined) continue;
    listens[name] = {
      topic: on.topic.name,
      schema: hash("sha256", JSON.stringify(input)).slice(0, 8),
      filter: brokerSubject(mesh, on.topic, topicPattern(on.topic, on.where)),
      ...(on.gather && { gathers: true }),
    };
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

export function durabilityOf({ contract, capability }: ListenerSubscription) {
  return resolveDurability(contract.capabilities[capability]!.durable!);
}

/** The settings that the live instances of a subscription announce. */
export function announcements({ tasks, contract, capability, on }: ListenerSubscription) {
  const hosts = listeningHosts(tasks.runtime, contract.name, capability, on.topic.name);
  return hosts.map(({ info }) => info.listens![capability]!);
}

/** The agent and the capability of a listener's name. Undefined for the name of a named subscription. */
export function listenerNamed(name = ""): { agent: string; capability: string } | undefined {
  const [agent = "", capability] = name.split(".");
  return capability === undefined ? undefined : { agent, capability };
}

/** The listener whose position has this subject. */
export function listenerAt(subject: string): Record<"agent" | "capability" | "topic", string> {
  const { agent, capability } = addressOf(subject);
  const topic = subject.slice(subject.lastIndexOf(".") + 1).replaceAll("+", ".");
  return { agent, capability, topic };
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
