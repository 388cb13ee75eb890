import type { ReleaseCheck } from "../durable/releases/release-check.ts";
import { ask } from "../runtime/control/control-request.ts";
import { sessionOf } from "../session-of.ts";

/** @internal Asks an instance whether its contract fits the open work. Null if it executes no tasks. */
export async function checkOpenWork(
  mesh: object,
  instance: string,
  timeoutMs: number,
): Promise<ReleaseCheck | null> {
  const runtime = sessionOf(mesh).requireOpen();
  return (await ask(runtime, instance, "open", timeoutMs)) as ReleaseCheck | null;
}
