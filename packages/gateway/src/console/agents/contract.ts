import { MeshError } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { graphOf } from "@plexus/workflow";
import { offerOf } from "../../facade/offer.ts";
import { talkersOf } from "../../facade/talkers.ts";

const MAX_ASKED = 3; // one may hang, or be just leaving

/** An agent as the instances of its newest version describe it, and how the gateway uses it. */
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
  const offer = await offerOf(mesh, report);
  const { kind } = offer.described;
  const { description, capabilities } = kind === "graph" ? offer.described : report.description;
  const talkers = talkersOf(offer.described).filter(({ ofChunk }) => ofChunk);
  const graph = kind === "graph" ? graphOf(agent) : undefined;
  const chats = talkers.map(({ capability }) => capability);
  return { offer, talkers, contract: { kind, graph, description, capabilities, chats } };
}
