import { isMeshError } from "@plexus/core";
import { nowMs } from "../base/clock.ts";
import type { Runtime } from "./runtime.ts";

const REFUSED_MS = 600_000; // the broker logs each refusal, so a refused request is not repeated for this long
const refused = new WeakMap<Runtime, Map<string, number>>();

/** Runs the JetStream request `name`, for which this user may lack the right. A refusal yields undefined, and is neither logged nor audited. */
export async function ifAllowed<T>(
  services: { readonly runtime: Runtime },
  name: string,
  request: () => Promise<T>,
): Promise<T | undefined> {
  const refusedUntil = refused.getOrInsertComputed(
    services.runtime,
    () => new Map<string, number>(),
  );
  if (nowMs() < (refusedUntil.get(name) ?? 0)) return undefined;
  const { refusals, api } = services.runtime.link;
  const subject = `${api}.${name}`;
  const ignore = refusals.listen((one) => one === subject);
  try {
    return await refusals.trying([subject], request);
  } catch (error) {
    if (!isMeshError(error, "UNAUTHORIZED")) throw error;
    refusedUntil.set(name, nowMs() + REFUSED_MS);
    await refusals.settled();
    return undefined;
  } finally {
    ignore();
  }
}
