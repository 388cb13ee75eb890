import { currentWork, isPostponement, type SendingNode } from "@plexus/core";
import { noteOf } from "../../log/notes.ts";
import type { TurnSetting } from "../context/setting.ts";
import { sendsOfCall, sendsPrefix } from "./postponed-calls.ts";

/**
 * Runs a tool's call that may postpone its turn, or has done so. The turn stores what the tool has
 * sent without an id, so that the tool's next run does not send it again.
 * @param effect the name of the call's effect
 */
export async function keepingSends<T>(
  { turn, effects, mesh }: TurnSetting,
  effect: string,
  run: () => Promise<T>,
): Promise<T> {
  const prefix = sendsPrefix(effect);
  const sender: SendingNode = {
    records: {
      earlier: () =>
        sendsOfCall(turn, effect).map(({ name, value }) => ({ name, value: () => value })),
      keepFirst: (name, value) => effects.record(prefix + name, () => noteOf(value)),
      warn: (text) => mesh.log.warn({ turn: turn.id }, text),
    },
    around: undefined,
    isAutomatic: true,
    sends: undefined,
    stop: (error) => error, // the model reads it, like any other error of the tool
  };
  const work = currentWork();
  try {
    return await work.with({ step: { ...work.step!, sender: () => sender } }).run(run);
  } catch (error) {
    if (isPostponement(error)) await sender.sends?.interrupted(error);
    throw error;
  }
}
