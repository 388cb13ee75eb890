import { steers } from "../log/running-turn.ts";
import { admittedText, draftEffect, recordOf, replyEffect } from "../log/transcript.ts";
import { admitSteering, isAdmitted } from "./checks.ts";
import type { TurnSetting } from "./context/setting.ts";
import { userText } from "../log/user-text.ts";

/** Returns the texts of the messages that steer the turn before a step. A `steer` entry is recorded only if there are any. */
export async function steering(setting: TurnSetting, step: number): Promise<string[]> {
  const { state, turn, effects } = setting;
  const admitted = () => state.waiting.filter(steers).filter((one) => isAdmitted(setting, one));
  const name = `steer.${step}`;
  if (recordOf(turn, name) === undefined) {
    const reply = replyEffect(step);
    if (recordOf(turn, reply) ?? recordOf(turn, draftEffect(reply))) return [];
    for (const message of state.waiting.filter(steers)) await admitSteering(setting, message);
    if (admitted().length === 0) return [];
  }
  const { inputs } = await effects.record(name, () => {
    const waiting = admitted().map(({ id }) => id);
    return { type: "steer", turn: turn.id, inputs: waiting } as const;
  });
  return turn.steered
    .filter(({ id }) => inputs.includes(id))
    .flatMap((one) => admittedText(one, turn) ?? [])
    .map(userText);
}
