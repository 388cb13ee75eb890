import { MeshError, isMeshError, oneAtATime, raceSignal } from "@plexus/core";
import type { Bucket } from "@plexus/mesh";
import type { ImportRules } from "./options.ts";

interface Period {
  readonly since: number;
  readonly used: number;
}

/**
 * Returns a function that counts one call against a budget shared by all gateways, or rejects with `BUDGET_EXCEEDED`. A period begins with
 * its first call.
 */
export function sharedBudget(
  bucket: Bucket,
  name: string,
  { calls, per }: NonNullable<ImportRules["budget"]>,
): (signal: AbortSignal) => Promise<void> {
  const key = `import-budget-${name}`;
  const spend = async (signal: AbortSignal): Promise<void> => {
    for (;;) {
      signal.throwIfAborted();
      const found = await bucket.get(key);
      const last = found?.value as Period | undefined;
      const now = Date.now();
      const { since, used } = last && now < last.since + per ? last : { since: now, used: 0 };
      if (used >= calls) {
        const text = `${name} has used its budget of ${calls} calls until ${new Date(since + per).toISOString()}.`;
        throw new MeshError("BUDGET_EXCEEDED", text, { details: { renewsAt: since + per } });
      }
      try {
        await bucket.put(key, { since, used: used + 1 }, { revision: found?.revision ?? 0 });
        return;
      } catch (error) {
        if (!isMeshError(error, "CONFLICT")) throw error;
      }
    }
  };
  // Serialize this gateway's writes, so that only gateways compete for the key, not individual calls.
  const inTurn = oneAtATime();
  return (signal) => {
    const spent = inTurn(() => spend(signal));
    return raceSignal(spent, signal);
  };
}
