import { Effects, asRecorded, type EffectStore } from "@plexus/core";

/** Creates the effects of one execution of work that has records. */
export function recordedEffects(store: Required<Pick<EffectStore, "earlier" | "write">>): Effects {
  return new Effects({
    earlier: () => store.earlier(),
    write: (name, value) => store.write(name, value),
    copy: asRecorded,
  });
}
