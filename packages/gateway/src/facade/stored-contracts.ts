import { isDeepStrictEqual } from "node:util";
import type { AgentDescription } from "@plexus/core";
import { frontOf, type Mesh } from "@plexus/mesh";
import { SECRET_BUCKET } from "../base/secrets.ts";

const PREFIX = "contract-";

/** Stores the contract of an agent that takes tasks on the broker, for gateways that start while the agent has no instance. */
export async function storeContract(mesh: Mesh, description: AgentDescription): Promise<void> {
  const key = PREFIX + description.name;
  const takesTasks = Object.values(description.capabilities).some(({ durable }) => durable);
  if (!takesTasks && !(await frontOf(mesh).hasBucket(SECRET_BUCKET, {}))) return;
  const bucket = mesh.bucket(SECRET_BUCKET);
  const value = takesTasks ? description : undefined;
  if (!isDeepStrictEqual((await bucket.get(key))?.value, value)) await bucket.put(key, value);
}

/** Reads the contracts that gateways have stored for the wanted agents. */
export async function storedContracts(
  mesh: Mesh,
  wanted: (agent: string) => boolean,
): Promise<AgentDescription[]> {
  if (!(await frontOf(mesh).hasBucket(SECRET_BUCKET, {}))) return [];
  const bucket = mesh.bucket(SECRET_BUCKET);
  const keys = (await bucket.keys()).filter(
    (key) => key.startsWith(PREFIX) && wanted(key.slice(PREFIX.length)),
  );
  const entries = await Promise.all(keys.map((key) => bucket.get(key)));
  return entries.flatMap((entry) => (entry?.value as AgentDescription | undefined) ?? []);
}
