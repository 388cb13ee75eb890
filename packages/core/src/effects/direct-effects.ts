import { asRecorded } from "../wire/recorded.ts";
import { Effects } from "./effects.ts";

/** Creates the effects of a handler that records nothing, as in a direct call. Its keys follow the same rule as those of a task. */
export function directEffects(): Effects {
  return new Effects({ earlier: () => [], copy: asInTask });
}

/** Returns an effect's result as a task's handler would get it. Nothing is recorded, so a value that cannot be encoded is harmless. */
export function asInTask(value: unknown): unknown {
  try {
    return asRecorded(value);
  } catch {
    return value;
  }
}
