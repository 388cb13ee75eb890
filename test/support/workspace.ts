import { isMeshError, type MeshError } from "@plexus/core";
import { connect, type ExplainedClash, type Mesh, type Workspace } from "@plexus/mesh";
import { afterAll, beforeAll } from "vitest";
import { meshName, silent, type TestMeshes } from "./mesh.ts";

/** A mesh that hosts workspaces, and one workspace as several agents see it. */
export async function openWorkspace<const Agents extends readonly string[]>(
  meshes: TestMeshes,
  ...agents: Agents
): Promise<{ [A in keyof Agents]: Workspace }> {
  const mesh = await meshes.join();
  await mesh.hostWorkspaces();
  return agents.map((agent) => mesh.workspace("shop", { agent })) as {
    [A in keyof Agents]: Workspace;
  };
}

/**
 * One host for a test file, as a new one waits a second before it takes partitions.
 * @returns what makes a new workspace there, as several agents see it
 */
export function useWorkspaces(
  meshes: TestMeshes,
): <const Agents extends readonly string[]>(
  ...agents: Agents
) => { [A in keyof Agents]: Workspace } {
  let mesh: Mesh;
  let made = 0;
  beforeAll(async () => {
    mesh = await connect({
      servers: meshes.broker.url,
      mesh: meshName(),
      http: false,
      log: silent,
    });
    await mesh.hostWorkspaces();
  });
  afterAll(() => mesh.close());
  return <const Agents extends readonly string[]>(...agents: Agents) => {
    const name = `shop-${made++}`;
    return agents.map((agent) => mesh.workspace(name, { agent })) as {
      [A in keyof Agents]: Workspace;
    };
  };
}

/** The conflict that refused something. */
export async function refused(work: Promise<unknown>): Promise<MeshError> {
  const error: unknown = await work.then(
    () => undefined,
    (reason: unknown) => reason,
  );
  if (isMeshError(error, "CONFLICT")) return error;
  throw new Error("It was not refused.", { cause: error });
}

export function clashesIn({ details }: MeshError): ExplainedClash[] {
  return (details as { clashes: ExplainedClash[] }).clashes;
}
