import { EffectReplay, Effects, asRecorded, type EffectStore } from "@plexus/core";
import { attemptFailed } from "../ownership/effect-gate.ts";

/** Creates the effects of one execution of a task, or of a named subscription's handler. */
export function recordedEffects(store: EffectStore): Effects<EffectReplay> {
  return new Effects({
    earlier: () => store.earlier(),
    copy: asRecorded,
    stringForm: (effects) => new EffectReplay(store, effects),
  });
}

/** Tells the effects that their handler has thrown. Returns the engine of the string form, if the handler has used that. */
export function stopBranches(effects: Effects<EffectReplay>): EffectReplay | undefined {
  const replay = effects.startedStringForm;
  effects.hasFailed = true;
  if (replay) replay.stopLoops = attemptFailed;
  return replay;
}
