import type { TestContext } from "node:test";
import { connect, type Mesh } from "plexus";
import { spawnNode, startBroker } from "plexus/testing";
import definition from "../mesh.ts";

/** Starts a real broker and one process for each named agent of mesh.ts, by default for all. They end with the test. */
export async function startMesh(
  t: TestContext,
  names = Object.keys(definition.agents),
): Promise<Mesh> {
  const broker = await startBroker();
  const mesh = await connect({ servers: broker.url, mesh: "test" });
  const entries = names.map((name) => definition.agents[name]);
  const agents = entries.map(({ module, args = [], env }) =>
    spawnNode(new URL(`../${module}`, import.meta.url), {
      args: [...args],
      env: {
        ...env,
        PLEXUS_SERVERS: broker.url,
        PLEXUS_MESH: "test",
        PLEXUS_LLM_MODEL: undefined,
      },
    }),
  );
  t.after(async () => {
    await mesh.close();
    await Promise.all(agents.map((agent) => agent.kill()));
    await broker.stop();
    for (const agent of agents) if (agent.stderr() !== "") t.diagnostic(agent.stderr());
  });
  return mesh;
}
