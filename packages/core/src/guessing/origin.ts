import type { Active } from "./execution/active-effect.ts";
import { placeOf } from "./execution/calls.ts";
import { batchOrigin } from "./pools/item-starts.ts";
import type { EffectOrigin } from "./execution/records.ts";
import { dropsInput } from "./mixed-inputs.ts";

/** Returns what is stored to identify a call. It leaves out the fields that have their default. */
export function originOf(active: Active, parallel: boolean, rank?: number): EffectOrigin {
  const { call, name, use, nth, lead, ambiguous, postponed, input, timeless, round } = active;
  const place = parallel ? placeOf(call) : undefined;
  const { batch, resumed } = batchOrigin(active.batch);
  const origin: Record<string, unknown> = {
    within: call.parent?.id,
    after: place?.after,
    woken: place?.woken,
    branch: place?.branch,
    name: name === call.id ? undefined : name,
    use: use || undefined,
    nth: (parallel && nth) || undefined,
    rank,
    parallel: parallel || undefined,
    version: parallel ? 2 : undefined,
    ordered: parallel || call.overtaken || undefined,
    loose: (parallel && call.loose) || undefined,
    detached: active.detached || undefined,
    input,
    timeless,
    round,
    awaitedBy: active.awaitedBy,
    script: input ? undefined : call.script,
    caught: active.caught,
    afterFailure: active.afterFailure,
    retry: (active.mayRetry && !input) || undefined,
    retried: active.tries && true,
    answer: parallel ? undefined : call.answer?.id,
    batch,
    opensPool: active.opensPool,
    item: active.item,
    begins: active.begins,
    continues: active.continues,
    pool: active.pool,
    dropsInput: dropsInput(active) || undefined,
    afterAsking: (!!active.begins && call.afterAsking) || undefined,
    resized: active.resized,
    shared: active.sharesPromise && (call.cause as string),
    resumed,
    cause: (parallel && !call.before && typeof call.cause === "string" && call.cause) || undefined,
    gapMs: active.gapMs,
    lead,
    ambiguous,
    postponed,
  } satisfies EffectOrigin;
  const stored: typeof origin = {};
  for (const key in origin) if (origin[key] !== undefined) stored[key] = origin[key];
  return stored;
}
