import {
  MeshError,
  quote,
  type Checkpointer,
  type ThreadCall,
  type ThreadKeeper,
} from "@plexus/core";
import { entriesBackwards } from "../client/backwards.ts";
import { DETAIL_INPUTS, checkDetail } from "../log/protocol/detail-inputs.ts";
import { detailsNote, detailsOf } from "../log/details.ts";
import type { OwnedLog } from "./owned-log.ts";

/** Runs a function that may append entries to the conversation's log, and resolves when those entries are stored. */
type Decide = <T>(call: ThreadCall, decide: (log: OwnedLog) => T) => Promise<T>;

/*
 * Caps on title, metadata and feedback changes. They start no turn, so no budget limits them; the caps keep the log proportional to the
 * number of turns.
 */
const MAX_RENAMES = 100;
const MAX_CHANGES = 50;
/** Maximum number of rated turns. The state holds the feedback of each. */
const MAX_RATED = 1_000;

/** The handlers of the commands that change a conversation's title, metadata and feedback. None of them starts a turn. */
export function detailCommands(store: Checkpointer, decide: Decide): ThreadKeeper["handlers"] {
  const once = (call: ThreadCall, change: (log: OwnedLog) => void) =>
    decide(call, (log) => {
      if (!log.state.receipts.has(call.id)) change(log);
      return null;
    });
  return {
    async rename(input, call) {
      const { title } = checkDetail(DETAIL_INPUTS.rename, input);
      return once(call, (log) => {
        const { isTitled, renames = 0 } = detailsOf(log.state);
        if (log.state.title === undefined) {
          const text = "The conversation has no message, so it cannot be renamed.";
          throw new MeshError("INVALID_INPUT", text);
        }
        if (isTitled && log.state.title === title) return;
        if (renames >= MAX_RENAMES)
          throw conflict(`The conversation was renamed ${MAX_RENAMES} times since its last turn.`);
        log.add({ type: "title", title, command: call.id });
      });
    },
    async entitle(input, call) {
      const { title } = checkDetail(DETAIL_INPUTS.rename, input);
      return once(call, (log) => {
        // The conversation may have been renamed or deleted while the model was writing.
        const { isTitled, titleCommand } = detailsOf(log.state);
        if (!isTitled && titleCommand === call.id)
          log.add({ type: "title", title, generated: true, command: call.id });
      });
    },
    async setMetadata(input, call) {
      const { json: metadata } = checkDetail(DETAIL_INPUTS.setMetadata, input);
      return once(call, (log) => {
        if (metadata !== (detailsOf(log.state).metadata ?? "{}"))
          log.add(detailsNote({ metadata, command: call.id }));
      });
    },
    async feedback(input, call) {
      const { turn: named, rating, comment: given } = checkDetail(DETAIL_INPUTS.feedback, input);
      const comment = given?.trim().toWellFormed() || undefined;
      const seen = await decide(call, ({ state, position }) => {
        const isRated = detailsOf(state).feedback?.has(named);
        return { isRated, deletedAt: state.deletedAt, position };
      });
      const turn = seen.isRated ? named : await firstTurnOf(store, call, named, seen.position);
      return once(call, (log) => {
        if (turn === undefined || log.state.deletedAt !== seen.deletedAt)
          throw new MeshError("INVALID_INPUT", `The conversation has no turn ${quote(named)}.`);
        const { feedback } = detailsOf(log.state);
        const last = feedback?.get(turn);
        if (rating === (last?.rating ?? null) && comment === last?.comment) return;
        if (last && last.changes >= MAX_CHANGES)
          throw conflict(`The feedback on this answer was changed ${MAX_CHANGES} times already.`);
        if (!last && feedback && feedback.size >= MAX_RATED)
          throw conflict(`${MAX_RATED} answers of this conversation have feedback already.`);
        log.add({ type: "feedback", turn, rating, ...(comment && { comment }), command: call.id });
      });
    },
  };
}

function conflict(text: string): MeshError {
  return new MeshError("CONFLICT", text, { retryable: false });
}

/** Finds the first turn of the answer to which `turn` belongs. The state does not list turns, so this searches the log backwards. */
async function firstTurnOf(
  store: Checkpointer,
  { thread, signal }: ThreadCall,
  turn: string,
  position: number,
): Promise<string | undefined> {
  for await (const { event } of entriesBackwards({ store, thread }, 0, position)) {
    signal.throwIfAborted();
    if (event.type === "deleted") return undefined;
    if (event.type === "turn-start" && event.turn === turn) return event.continues ?? turn;
  }
  return undefined;
}
