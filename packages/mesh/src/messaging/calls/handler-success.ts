import {
  MeshError,
  Work,
  asArriving,
  encodePayload,
  validate,
  type Capability,
  type Scope,
} from "@plexus/core";
import { explain } from "../../base/schema-issues.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { emitPrefix, type EmittedEvent } from "../../runtime/sends/emitted-event.ts";

interface Named {
  readonly name: string;
  readonly capability: Capability;
}

/** Returns the error for a handler's invalid output. It is retryable, because another instance may succeed. */
export function invalidOutput({ name, capability }: Named, value: unknown): MeshError | undefined {
  const output = validate(capability.output, value);
  if (output.success || validate(capability.output, asArriving(value)).success) return undefined;
  return new MeshError("INVALID_OUTPUT", `${name}: ${explain(output.error)}`, {
    details: output.error.issues,
    retryable: true,
  });
}

/** Publishes what a directly called handler has emitted, unless its caller has given up or its output is invalid. Nothing is recorded. */
export async function publishAfterCall(
  { emitted }: Runtime,
  scope: Scope,
  served: Named,
  value: unknown,
  events: readonly EmittedEvent[],
): Promise<void> {
  const failure = scope.canceled ?? scope.broken ?? invalidOutput(served, value);
  if (failure) throw failure;
  encodePayload(value); // throws if the answer cannot be sent
  const work = new Work(scope);
  const lineages = await work.run(() => emitted.admit(work, events, false));
  const outbox = { prefix: emitPrefix(scope.id), at: Date.now(), events };
  const stored = emitted.publish(work, outbox, lineages, 0);
  await work.run(() => Array.fromAsync(stored));
}
