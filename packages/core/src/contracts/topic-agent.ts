import { hash } from "node:crypto";

/**
 * The agent name under which the task streams keep the effects and dead letters of a topic's named subscriptions. Each subscription is one
 * capability of it. The hash keeps apart topics whose names differ only in characters that an agent's name cannot have.
 */
export function topicAgent(topic: string): string {
  const words = topic.replaceAll(/\{.*?\}/g, "").match(/[\w-]+/g) ?? [];
  return `_topic-${words.join("-").slice(0, 40)}-${hash("sha256", topic, "hex").slice(0, 10)}`;
}

/** True for a result of {@link topicAgent}. */
export function isTopicAgent(agent: string): boolean {
  return /^_topic-[\w-]*-[\da-f]{10}$/.test(agent);
}
