import type { Mesh } from "plexus";
import { openModels, type Models } from "plexus/llm";
import { startModelServer } from "plexus/testing";

/** The model that PLEXUS_LLM_… name, else a stub. All agents share one budget. */
export async function modelsFor(mesh: Mesh): Promise<Models> {
  const shared = { fleet: mesh, budgets: { mesh: { tokens: 1_000_000 } } };
  if (process.env.PLEXUS_LLM_MODEL) return openModels(shared);
  console.log("PLEXUS_LLM_MODEL is not set: a stub answers, which repeats the question");
  const { url } = await startModelServer();
  const deployments = [{ model: "stub", baseUrl: url }];
  return openModels({ ...shared, groups: { default: { deployments } } });
}
