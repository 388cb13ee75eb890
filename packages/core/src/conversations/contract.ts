import { z } from "zod";
import type { Duration } from "../base/duration.ts";
import { entity, type Entity } from "../contracts/entity.ts";
import type { Forgettable } from "../contracts/forgettable.ts";
import type { Protected } from "../contracts/protection.ts";

/** The prefix of an assistant's name in the names of its entity and its topic. */
export const ASSISTANT_PREFIX = "assistant-";

const command = (description: string) => ({ description, input: z.unknown(), output: z.unknown() });

const made = new WeakSet<Entity>();

/** The entity whose keys are the conversations of an assistant. Callers need only the name. */
export function assistantContract(
  name: string,
  options: Forgettable &
    Protected & { readonly description?: string; readonly lease?: Duration } = {},
): Entity {
  const { description = `Assistant ${name}`, lease = "5s", ...kept } = options;
  const contract = entity(ASSISTANT_PREFIX + name, {
    description,
    lease,
    ...kept,
    state: z.null(),
    initial: null,
    events: {},
    fold: {},
    commands: {
      send: command("Adds a message of the user"),
      regenerate: command("Has the last answer written again"),
      answer: command("Answers a question"),
      report: command("Adds the late outcome of what another assistant was asked"),
      greet: command("Tells whether a conversation can be handed to this assistant"),
      speak: command("Executes a turn of a conversation that was handed to this assistant"),
      relay: command("Adds what the assistant to which it was handed has said and done"),
      stop: command("Ends the running turn"),
      delete: command("Deletes the conversation"),
      hold: command("Begins nothing in conversations while they are pruned"),
      upgraded: command("Carries out a command that is not listed here"),
      draft: command("Tells the text that the model is writing"),
    },
  });
  made.add(contract);
  return contract;
}

/** True if {@link assistantContract} made the contract. False for a user's entity, even if it is named like an assistant's. */
export function isAssistantContract(contract: Entity): boolean {
  return made.has(contract);
}

/** Extracts the assistant's name from the name of an {@link assistantContract}. Returns undefined for other contract names. */
export function assistantOf(contract: string): string | undefined {
  return contract.startsWith(ASSISTANT_PREFIX)
    ? contract.slice(ASSISTANT_PREFIX.length)
    : undefined;
}
