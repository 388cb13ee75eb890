import { randomUUID } from "node:crypto";
import { ASSISTANT_PREFIX, type ThreadKeeper } from "@plexus/core";
import { PartnerRights, type Mesh } from "@plexus/mesh";
import { z } from "zod";
import { Source } from "../client/source.ts";
import { readState } from "../log/state.ts";
import { callingAgents, haltOf } from "./callers.ts";
import { labelOf, type Scope } from "./labels.ts";
import { lacksRight } from "./rights-check.ts";

/* A role reaches only an assistant's own partners. The hosts of the work further below end it on request. */

const REQUEST = z.object({
  thread: z.string(),
  command: z.enum(["stop", "closeJob", "delete"]),
  input: z.unknown(),
});

/** Calls `end`. If the role may not do that, it asks the hosts of `agent` to end the conversation's work, or the task of this id. */
export async function orRequest(
  end: () => Promise<void>,
  mesh: Mesh,
  agent: string,
  work: (z.input<typeof REQUEST> & { input: Scope | null }) | string,
): Promise<void> {
  const rights = new PartnerRights(mesh);
  try {
    // Every stop gets here, and an attempt that is bound to be refused would show up in the audit trail.
    const isDeletion = typeof work !== "string" && work.command === "delete";
    if (isDeletion || rights.maySend(agent)) return await end();
  } catch (error) {
    if (!lacksRight(error)) throw error;
  }
  if (typeof work === "string") return rights.cancelTask(agent, work);
  const asking = rights.requestCancel(agent, work);
  // That assistant may have no host either, so store the request for the work below it without waiting for its answer.
  const below = rights.cancelLabeled(labelOf(agent, work.thread, work.input ?? {}));
  await Promise.allSettled([asking, below]);
  return asking;
}

/** Lets the hosts of each assistant that a conversation works for stop or delete it. The handlers reject unless this process owns it. */
export function takeCancelRequests(
  mesh: Mesh,
  name: string,
  handlers: ThreadKeeper["handlers"],
): Disposable | undefined {
  const { signal } = new AbortController();
  return new PartnerRights(mesh).onCancelRequest(
    ASSISTANT_PREFIX + name,
    async (work, senderHosts, audit) => {
      const { thread, command, input } = REQUEST.parse(work);
      const halt = haltOf(mesh, [name]);
      if (halt) throw halt;
      const state = readState(await new Source(mesh, name, thread).store.read(thread));
      if (callingAgents(state).some(senderHosts))
        await handlers[command]!(input, { thread, id: randomUUID(), signal, owned: signal, audit });
    },
  );
}
