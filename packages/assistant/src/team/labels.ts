import { createHash } from "node:crypto";
import { ASSISTANT_PREFIX } from "@plexus/core";
import { PartnerRights, type Mesh } from "@plexus/mesh";
import { firstPart } from "../log/running-turn.ts";
import type { TurnContext } from "../turn/context/context.ts";

/* A role cannot read the log of a colleague's colleague. The work below that one carries labels, so that a caller can still address it. */

const OF_TURN = "~turn-";

/** Limits a stop to the work for the caller's turn `asked`, or a deletion to the caller's generations up to `upTo`. */
export interface Scope {
  readonly asked?: string;
  readonly upTo?: number;
}

/** The label of the work that a conversation passes on for one turn, or in one generation, of its caller. */
export function labelOf(entity: string, thread: string, { asked, upTo = 0 }: Scope): string {
  const hash = createHash("sha256").update(JSON.stringify([entity, thread, asked ?? upTo]));
  return (asked === undefined ? "~all-" : OF_TURN) + hash.digest("hex").slice(0, 32);
}

/** The labels of a turn and of the work that it starts. */
export function labelsOf({ home, thread, state, turn }: TurnContext): string[] {
  const [first] = firstPart(turn).inputs;
  const asking = first?.type === "message" ? first.caller : undefined;
  const caller = asking ?? state.caller;
  if (caller === undefined || caller.chain.length < 2) return [];
  const own = [{ upTo: caller.generation ?? 0 }, { asked: caller.turn }].map((scope) =>
    labelOf(ASSISTANT_PREFIX + home, thread, scope),
  );
  // A colleague's turn that follows an approval outlives the asking turn.
  const isAwaited = asking !== undefined || caller.jobDepth !== undefined;
  return [...(caller.labels ?? []), ...own].filter((one) => isAwaited || !one.startsWith(OF_TURN));
}

/** Calls `end` when a host of one of these assistants asks to end the work that carries one of these labels. */
export function onCalledOff(
  mesh: Mesh,
  labels: readonly string[],
  assistants: readonly string[],
  end: () => unknown,
): Disposable {
  const listeners = labels.map((label) =>
    new PartnerRights(mesh).onCancelRequest(label, async (_, senderHosts) => {
      if (assistants.some((name) => senderHosts(ASSISTANT_PREFIX + name))) await end();
    }),
  );
  return { [Symbol.dispose]: () => listeners.forEach((one) => one?.[Symbol.dispose]()) };
}
