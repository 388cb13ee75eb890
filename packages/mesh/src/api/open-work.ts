import { parkedIn, type ParkedWork } from "../durable/releases/parked-work.ts";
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

/** @internal Finds the parked work that is no run. Work that `signal` leaves unread has its reason. */
export function findParkedWork(
  mesh: object,
  signal: AbortSignal,
  onPartial: (agents: readonly string[]) => void,
): Promise<ParkedWork[]> {
  return sessionOf(mesh).tasks.inAllStreams((one) => parkedIn(one, signal), { onPartial });
}
