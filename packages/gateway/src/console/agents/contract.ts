import { MeshError, fromJson, raceSignal } from "@plexus/core";
import { problemFinder, type Mesh } from "@plexus/mesh";
import { graphOf, remoteGraph } from "@plexus/workflow";
import type { OfferedAgent } from "../../facade/offer.ts";
import { textCapabilitiesOf } from "../../facade/text-capabilities.ts";

const MAX_ASKED = 3; // ask several instances, because one may hang or be leaving
const GRAPH_MS = 10_000;

/** An agent as the instances of its newest version describe it. */
export async function learn(mesh: Mesh, agent: string) {
  const live = mesh.agents.list(agent).toSorted((a, b) => b.startedAt - a.startedAt);
  const [newest] = live;
  if (!newest) throw new MeshError("NO_AGENT", `No process hosts ${agent}. Start one that does.`);
  const alike = live.filter(
    ({ version, capabilities }) =>
      version === newest.version && capabilities.join() === newest.capabilities.join(),
  );
  const asked = alike.slice(0, MAX_ASKED).map(({ instance }) => mesh.agents.inspect(instance));
  const report = await Promise.any(asked).catch(() => asked[0]!);
  const graph = report.shards && graphOf(agent);
  const kind = graph ? "graph" : report.shards ? "entity" : "agent";
  const capabilities = graph ? await runOf(mesh, graph) : report.description.capabilities;
  const described: OfferedAgent = { ...report.description, capabilities, kind };
  const textCapabilities = textCapabilitiesOf(described).filter(({ ofChunk }) => ofChunk);
  const chats = textCapabilities.map(({ capability }) => capability);
  return { report, textCapabilities, contract: { ...described, graph, chats } };
}

/** Converts a task's input from JSON. Throws `INVALID_INPUT` if a host would make a dead letter of it. */
export function checkedInput(schema: unknown, json: unknown): unknown {
  const input = fromJson(schema, json);
  const problem = input === undefined ? undefined : problemFinder(schema)(input);
  if (problem)
    throw new MeshError("INVALID_INPUT", `The agent would refuse this input. ${problem}`);
  return input;
}

/** Describes a graph's only capability. Its input is any object if the role may not ask the graph, or if the graph is halted. */
async function runOf(mesh: Mesh, graph: string): Promise<OfferedAgent["capabilities"]> {
  const told = await raceSignal(
    remoteGraph(mesh, graph).describe(),
    AbortSignal.timeout(GRAPH_MS),
  ).catch(() => undefined);
  const input = told?.input ?? told?.updates ?? { type: "object" };
  return {
    run: {
      description: "",
      idempotent: false,
      streaming: false,
      durable: false,
      input,
      output: {},
    },
  };
}
