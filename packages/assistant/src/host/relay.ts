import type { CommandInput, Relayed } from "../log/protocol/commands.ts";
import { steers } from "../log/running-turn.ts";
import { DEFAULT_SHOWN } from "../log/shown.ts";
import { openCalls, recordOf } from "../log/transcript.ts";
import type { OwnedLog } from "./owned-log.ts";

/** Appends the entries and streamed text sent by the host that runs a handed-off turn, unless a newer attempt has superseded it. */
export function relay(log: OwnedLog, given: CommandInput<"relay">, command: string): Relayed {
  const { state, broadcast } = log;
  const { turn } = state;
  const speaker = turn?.speaker;
  const isMeant = turn?.id === given.turn && turn.earlier.length === given.part;
  const current = isMeant && speaker !== undefined && given.attempt >= (turn.attempt ?? 0);
  let drafted = 0;
  if (current) {
    const open = new Set(given.progress && openCalls(turn).map(({ id }) => id));
    broadcast.progress.relay(command, given.progress?.filter(({ call }) => open.has(call)) ?? []);
    for (const entry of given.entries) {
      const isKnown =
        entry.type === "attempt" ? turn.attempt === entry.number : recordOf(turn, entry.effect!);
      if (isKnown) continue;
      // Entries from a hand-off carry no `show` if theirs is the default. The owner's own `show` must not reveal their reasoning.
      const isStamped = entry.type === "reply" || entry.type === "tool-result";
      const own = isStamped ? { show: DEFAULT_SHOWN, ...entry } : entry;
      log.add(own.type === "reply" || own.type === "question" ? { ...own, speaker } : own);
    }
    if (given.draft) drafted = broadcast.continueDraft(given.draft);
  }
  return {
    current,
    position: log.position,
    deletedAt: state.deletedAt,
    ending: turn?.ending,
    steering: current ? state.waiting.filter(steers) : [],
    drafted,
    fragments: (current && given.draft && broadcast.draft?.fragments?.length) || 0,
  };
}
