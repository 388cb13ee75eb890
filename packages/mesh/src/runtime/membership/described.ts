import type { CapabilityDescription } from "@plexus/core";
import { ask } from "../control/control-request.ts";
import type { Runtime } from "../runtime.ts";
import type { InstanceReport } from "./instance-report.ts";

const ANSWER_MS = 1_000;

/** Asks a live instance to describe its capabilities. Returns undefined if it does not answer. */
export async function capabilitiesOf(
  runtime: Runtime,
  instance: string,
): Promise<Readonly<Record<string, CapabilityDescription>> | undefined> {
  const report = await ask(runtime, instance, "describe", ANSWER_MS).catch(() => undefined);
  return (report as InstanceReport | undefined)?.description.capabilities;
}
