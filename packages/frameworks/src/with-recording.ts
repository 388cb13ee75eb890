import { onAbort } from "@plexus/core";
import { EffectScope, atPlace, meshErrorIn } from "./effect-scope.ts";
import { Recording, type RecordingContext, type RecordingOptions } from "./recording.ts";

/**
 * Runs agents of other frameworks inside your own task or node. Within `work`, the model calls and tools of each agent that is
 * wrapped in `recorded()` are effects of `context`. A spent budget, a lost task and an open question reject this call, whatever
 * the framework has caught. `work` gets a signal to pass on to the framework.
 */
export function withRecording<T>(
  context: RecordingContext,
  options: RecordingOptions,
  work: (signal: AbortSignal) => T | PromiseLike<T>,
): Promise<T> {
  const recording = new Recording(context, options);
  const unwatch = onAbort(context.signal, () => recording.fail(context.signal.reason));
  return new Promise<T>((resolve, reject) => {
    // Avoid Promise.race here, because a node may not wait inside a race.
    void recording.stopped.then(() => reject(recording.failure!.error));
    atPlace({ scope: new EffectScope(recording, options.agent) }, async () => {
      const result = await work(recording.signal);
      await recording.idle();
      if (!recording.failure) resolve(result);
    }).catch((error: unknown) => recording.fail(meshErrorIn(error) ?? error));
  }).finally(unwatch);
}
