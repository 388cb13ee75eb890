import { assistant, conversation, serve } from "@plexus/assistant";
import type { Place } from "../contenders/contender.ts";
import { QUESTION, type Converse, type ModelPlace } from "./conversation.ts";
import { joinChat } from "./join.ts";

/** Serves the assistant in this process. */
export async function host(place: Place & ModelPlace): Promise<void> {
  const { mesh, llm, look } = await joinChat("host", place);
  await serve(mesh, assistant("support", { tools: [look] }), { llm });
}

/** Conversations with the assistant that another process serves. */
export async function open(place: Place & ModelPlace): Promise<Converse> {
  const { mesh } = await joinChat("caller", place);
  return (id) =>
    async function* () {
      for await (const event of conversation(mesh, "support", id).send(QUESTION)) {
        if (event.type === "text") yield event.text;
        if (event.type === "turn-end" && event.error) throw new Error(event.error.message);
      }
    };
}
