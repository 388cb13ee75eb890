import { errorText, isMeshError, jsonDigest, type LoopMemory } from "@plexus/core";
import type { Facts } from "@plexus/llm";
import type { TurnSetting } from "./context/setting.ts";

/** The longest id that a memory takes. */
const MAX_ID = 500;
const UNREADABLE =
  "Your memory cannot be read now, so you know no facts from earlier conversations. Tell the user if that matters.";

/** The facts for a turn's loop. If the role may not read them, the model is told so, and only the calls of the memory's tools fail. */
export function memoryOfTurn(setting: TurnSetting): LoopMemory | undefined {
  const facts: LoopMemory | undefined = factsOf(setting);
  const unlessRefused = (err: unknown): string => {
    if (!isMeshError(err, "UNAUTHORIZED")) throw err;
    const { name } = setting.assistant;
    const text = `assistant ${name} answers without its memory: ${errorText(err)}`;
    setting.mesh.log.warn({ assistant: name, conversation: setting.thread }, text);
    return UNREADABLE;
  };
  return (
    facts && {
      tools: (use) => facts.tools(use),
      briefing: (request, use) => facts.briefing(request, use).catch(unlessRefused),
      fullBriefing: async (use) => facts.fullBriefing?.(use).catch(unlessRefused),
    }
  );
}

/** The facts about the conversation's user, or about the conversation if it has none. */
export function factsOf({
  memory,
  assistant,
  conversation,
}: Pick<TurnSetting, "memory" | "conversation"> & {
  readonly assistant: { readonly name: string };
}): Facts | undefined {
  const { id, user, tenant } = conversation;
  // Without a user, key the facts by conversation. The prefix cannot collide with a user id, since no escaped id begins with "%c".
  const about = user === undefined ? `%chat:${assistant.name}:${escaped(id)}` : escaped(user);
  return memory?.about(
    fitting(about),
    tenant ? { tenant: fitting(escaped(tenant)) } : { shared: true },
  );
}

/** Escapes "/", which a memory uses to separate the tenant from the id. */
function escaped(text: string): string {
  return text.replaceAll("%", "%25").replaceAll("/", "%2F");
}

function fitting(id: string): string {
  return id.length <= MAX_ID ? id : `%long:${jsonDigest(id)}`;
}
