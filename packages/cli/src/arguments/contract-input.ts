import { fromJson, toMs, type CapabilityDescription } from "@plexus/core";
import type { InstanceReport, Mesh } from "@plexus/mesh";
import type { MeshOptions } from "./mesh-options.ts";
import type { TypedInput } from "./read-input.ts";

const ANSWER_MS = 2_000;
const ASKED = 3; // instances to ask, since an instance may hang or be leaving

/** Fetches a capability's description from the first live instance that responds. Returns undefined if none does. */
export async function describedBy(
  mesh: Mesh,
  agent: string,
  capability: string,
): Promise<CapabilityDescription | undefined> {
  return (await reportOn(mesh, agent, capability, ANSWER_MS))?.description.capabilities[capability];
}

function reportOn(
  mesh: Mesh,
  agent: string,
  capability: string,
  timeout: number,
): Promise<InstanceReport | undefined> {
  const offering = mesh
    .agents(agent)
    .filter(({ capabilities }) => capabilities.includes(capability));
  const asked = offering
    .slice(0, ASKED)
    .map(({ instance }) => mesh.agents.inspect(instance, { timeout }));
  return Promise.any(asked).catch(() => undefined);
}

/**
 * Converts the typed JSON to the capability's input types: a Date from ISO 8601, a bigint from a decimal string, bytes from base64. Also
 * returns whether the capability is a command of an entity.
 */
export async function prepareCall(
  mesh: Mesh,
  agent: string,
  capability: string,
  { json }: TypedInput,
  { timeout = ANSWER_MS }: MeshOptions,
): Promise<{ input: unknown; isEntity: boolean }> {
  const report = await reportOn(mesh, agent, capability, Math.min(toMs(timeout), ANSWER_MS));
  const schema = report?.description.capabilities[capability]?.input ?? {};
  return { input: fromJson(schema, json), isEntity: Boolean(report?.shards) };
}
