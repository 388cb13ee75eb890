import { ignoring, toMeshError } from "@plexus/core";
import { storedDataOf, type Mesh, type TopicFigures } from "@plexus/mesh";
import { disclosed, publicError } from "../../base/errors.ts";

/** An arrow between a topic and one of its publishers or subscribers. */
export interface TopicLink extends Pick<TopicFigures, "topic" | "role" | "name"> {
  readonly kind: TopicFigures["kind"] | "subscription";
  /** Undefined if no process reports this traffic. */
  readonly perSecond?: number | undefined;
}

/** Asks the broker for the subscriptions and recent publishers of the durable topics. One failure hides no other link. */
export async function storedLinks(mesh: Mesh) {
  const problems: { topic: string | undefined; message: string }[] = [];
  const failed = (topic?: string) => (error: unknown) => {
    problems.push({ topic, message: publicError(disclosed(toMeshError(error))).message });
    return [];
  };
  const topics = await mesh.topics().catch(failed());
  const links: TopicLink[] = [];
  const queues = (await mesh.queues.list().catch(ignoring("UNAUTHORIZED")).catch(failed())) ?? [];
  const backlogs = new Map(queues.map(({ agent, backlog, delayed }) => [agent, backlog + delayed]));
  for (const info of topics) {
    const { topic } = info;
    const [lags, publishers] = await Promise.all([
      mesh.topics.lag(topic).catch(failed(topic)),
      // A plain JSON event does not name its sender.
      info.subject ? ["any NATS client"] : storedDataOf(mesh).publishers(info).catch(failed(topic)),
    ]);
    for (const { agent, subscription, pending } of lags.filter(({ replacedBy }) => !replacedBy)) {
      if (agent) backlogs.set(agent, (backlogs.get(agent) ?? 0) + pending);
      const kind = agent ? "agent" : "subscription";
      links.push({ topic, role: "receives", kind, name: agent ?? subscription });
    }
    for (const name of publishers) links.push({ topic, role: "publishes", kind: "process", name });
  }
  return { durable: topics.map(({ topic }) => topic), links, backlogs, problems };
}

/** The agents that listen to topics, according to the registry. Their figures add the rates. */
export function listenerLinks(mesh: Mesh): TopicLink[] {
  return mesh.agents.list().flatMap(({ agent: name, listens = {} }) =>
    Object.values(listens).map(({ topic }): TopicLink => ({
      topic,
      role: "receives",
      kind: "agent",
      name,
      perSecond: 0,
    })),
  );
}
