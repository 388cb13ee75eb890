import { agent, topic as declareTopic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { Message } from "../message.ts";
import type { Link, Place } from "./contender.ts";

/** As deep as anything offered here: the clients without admission control refuse no one either. */
const QUEUE = 100_000;

const Echo = agent("echo", {
  capabilities: { call: { input: Message, output: Message, idempotent: true } },
});

const call = async (message: Message): Promise<Message> => message;

export async function open({ servers, namespace, identity }: Place): Promise<Link> {
  const mesh = await connect({ servers, mesh: namespace, ...(identity && { identity }) });

  return {
    async respond() {
      await mesh.host(Echo, { call }, { concurrency: 1_024, queue: QUEUE });
    },

    async caller(message) {
      await mesh.agents.waitFor(Echo, { timeout: "10s" });
      const echo = mesh.get(Echo);
      return () => echo.call(message, { timeout: "5s" });
    },

    async subscribe(topic, receive) {
      await mesh.subscribe(declareTopic(topic, { schema: Message }), receive);
    },

    async publisher(topic) {
      const contract = declareTopic(topic, { schema: Message });
      return (message) => mesh.publish(contract, message);
    },
  };
}
