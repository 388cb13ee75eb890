import type { Mesh } from "@plexus/mesh";
import {
  branchBackwards,
  entriesBackwards,
  type Placed,
  type StoredLog,
} from "../client/backwards.ts";
import { askedBy } from "../team/colleague.ts";
import { askTool } from "../tool-list.ts";
import type { RewindColleagues } from "./rewinder.ts";

/**
 * Returns a function that makes each assistant used as a tool drop the messages that it got from turns which an edit abandons. The function
 * runs before the edit is stored, so a retry of the edit finishes the work.
 * @param own the assistants among the tools of `home`
 */
export function colleagueRewinder(
  mesh: Mesh,
  home: string,
  own: readonly string[],
): RewindColleagues {
  return async (stored, { after, upTo }, others, { signal }) => {
    const names = new Map([...own, ...others].map((name) => [askTool(name), name]));
    const asked = new Map<string, Set<string>>();
    if (names.size === 0) return asked;
    for await (const { event } of entriesBackwards(stored, after, upTo)) {
      if (event.type !== "reply" && event.type !== "tool-result") continue;
      // A call that needed approval runs in a later turn than that of its reply.
      for (const call of event.type === "reply" ? event.toolCalls : [event.call]) {
        const name = names.get(call.name);
        if (name) asked.set(name, (asked.get(name) ?? new Set<string>()).add(event.turn));
      }
    }
    for (const [name, turns] of asked) {
      const source = askedBy(mesh, { home, thread: stored.thread }, name);
      if (!(await source.store.summary(source.thread))) continue;
      await source.sendCommand("rewind", { turns: [...turns] }, { signal });
    }
    return asked;
  };
}

/** In the conversation of an assistant used as a tool, finds the first of the final messages that the caller's given turns sent. */
export async function firstAskedBy(
  stored: StoredLog,
  turns: ReadonlySet<string>,
): Promise<Placed | undefined> {
  let first: Placed | undefined;
  for await (const entry of branchBackwards(stored)) {
    const caller = entry.event.type === "message" ? entry.event.caller : undefined;
    if (caller === undefined) continue;
    if (!turns.has(caller.turn)) break;
    first = entry;
  }
  return first;
}
