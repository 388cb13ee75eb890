import { ASSISTANT_PREFIX, personGroup, personOfThread, type OwnedThread } from "@plexus/core";
import { PartnerRights, type Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import type { TurnContext } from "../turn/context/context.ts";
import { checkPersonalKeys } from "./safeguards.ts";

/** Adds `about` to the context of a turn if its conversation is forgettable, or works for a forgettable one. */
export function withPerson(mesh: Mesh, assistant: Assistant, context: TurnContext): TurnContext {
  const own = assistant.forgettable ? personOfThread(context.thread) : undefined;
  const about = context.about ?? context.state.caller?.about ?? own;
  if (about === undefined) return context;
  new PartnerRights(mesh).noteForgettable();
  return { ...context, about };
}

/**
 * Prepares a conversation for a message about a person, so that `plexus forget` reaches it even if its assistant is not forgettable.
 * @returns the function to call on the log before the message is added
 */
export async function admitPerson(
  mesh: Mesh,
  { name, forgettable }: Assistant,
  thread: string,
  about: string,
): Promise<(log: Pick<TurnContext, "state"> & { readonly thread: OwnedThread }) => void> {
  const entity = ASSISTANT_PREFIX + name;
  if (!forgettable) {
    if (!(await checkPersonalKeys(mesh, entity))) return () => undefined;
    await new PartnerRights(mesh).makeKey(entity, thread);
  }
  return (log) => {
    const isFiled = about === personOfThread(thread) || about === log.state.caller?.about;
    log.thread.encrypt?.(isFiled ? undefined : personGroup(about));
  };
}
