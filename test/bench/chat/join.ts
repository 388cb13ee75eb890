import { openModels, tool } from "@plexus/llm";
import { connect } from "@plexus/mesh";
import { z } from "zod";
import type { Place } from "../contenders/contender.ts";
import { TOOL, type ModelPlace } from "./conversation.ts";

const UNLIMITED = 5_000;

/** A connection, the model and the tool of Plexus's contenders. */
export async function joinChat(
  name: string,
  { servers, namespace, baseUrl, defaults }: Place & ModelPlace,
) {
  const mesh = await connect({ servers, mesh: namespace, name, http: false });
  const deployment = {
    model: "m",
    baseUrl,
    price: { input: 1, output: 1 },
    ...(!defaults && { concurrency: UNLIMITED }),
  };
  const llm = await openModels({ fleet: mesh, groups: { default: { deployments: [deployment] } } });
  const look = tool(TOOL.name, {
    description: TOOL.description,
    input: z.object({ id: z.string() }),
    run: () => TOOL.result,
  });
  return { mesh, llm, look };
}
