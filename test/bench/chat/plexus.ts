import { hostGraph, modelAgent, remoteGraph, sequential } from "@plexus/workflow";
import type { Place } from "../contenders/contender.ts";
import { QUESTION, type Converse, type ModelPlace } from "./conversation.ts";
import { joinChat } from "./join.ts";

async function join(name: string, place: Place & ModelPlace) {
  const { mesh, llm, look } = await joinChat(name, place);
  const support = modelAgent(llm, "support", { stream: true, tools: [look] });
  return { mesh, graph: sequential({ agents: { support } }).compile() };
}

/** Hosts the agent in this process. */
export async function host(place: Place & ModelPlace): Promise<void> {
  const { mesh, graph } = await join("host", place);
  await hostGraph(mesh, graph);
}

/** Durable conversations with the agent that another process hosts. */
export async function open(place: Place & ModelPlace): Promise<Converse> {
  const { mesh, graph } = await join("caller", place);
  const remote = remoteGraph(mesh, graph);
  return (thread) =>
    async function* () {
      const input = { messages: [{ role: "user" as const, text: QUESTION }] };
      for await (const { text } of remote.stream(input, { thread, mode: "tokens" })) yield text;
    };
}
