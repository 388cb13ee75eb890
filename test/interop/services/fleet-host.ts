// A process with two agents that call one API. Usage: fleet-host.ts <broker> <mesh> <API> <limit>
import { agent, topic } from "@plexus/core";
import { breaker } from "@plexus/llm";
import { connect } from "@plexus/mesh";
import { z } from "zod";
import { callerOf } from "./stand-in.ts";

export const AGENTS = ["billing", "shipping"] as const;
export const workOf = (name: string) =>
  topic(`${name}.{id}`, { schema: z.object({ id: z.string() }), durable: true });

if (import.meta.main) {
  const [servers, meshName, url, requests] = process.argv.slice(2) as [
    string,
    string,
    string,
    string,
  ];
  const mesh = await connect({ servers, mesh: meshName, http: false });
  const limit = { requests: Number(requests), per: "1s" } as const;
  const erp = breaker(callerOf(url), { fleet: mesh, name: "erp", limit });
  for (const name of AGENTS) {
    await mesh.host(agent(name, { capabilities: { sync: { on: workOf(name) } } }), {
      sync: ({ id }, context) => context.effect(["call"], () => erp(`${name}/${id}`)),
    });
  }
  console.log("ready");
}
