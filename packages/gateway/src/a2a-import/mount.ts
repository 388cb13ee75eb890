import type { AgentCard } from "@a2a-js/sdk";
import { tidy } from "../imports/guard.ts";
import { Imported } from "../imports/imported.ts";
import { capabilityName, type Remote, type RemoteCapability } from "../imports/remote.ts";
import type { Edge } from "../server/edge.ts";
import { SEND, STREAM, type InputMessage } from "./contract.ts";
import { converse, type RemoteAgentClient } from "./conversation.ts";
import type { A2aRemote } from "./options.ts";
import { Peer } from "./peer.ts";

const MAX_SKILLS = 200;

/** Hosts remote agents of A2A in the mesh. */
export async function importA2a(
  edge: Edge,
  remotes: Readonly<Record<string, A2aRemote>>,
): Promise<void> {
  const starts = Object.entries(remotes).map(([name, options]) => {
    // Create the connection outside the reconnect loop: running tasks still use it while the agent's card is unreadable for a while.
    const peer = new Peer(name, options);
    edge.onClose(() => peer.close());
    const describe = async (signal: AbortSignal): Promise<Remote> => {
      const { card, client, streaming } = await peer.meet(signal);
      return remoteOf(card, { name, client, streaming, serviceParameters: options.headers ?? {} });
    };
    return new Imported(edge, name, options, async () => ({
      describe,
      close: () => undefined,
    })).started();
  });
  await Promise.all(starts);
}

function remoteOf({ description, version, skills }: AgentCard, partner: RemoteAgentClient): Remote {
  const begin = (input: unknown, signal: AbortSignal, fixed: InputMessage = {}) =>
    converse(
      partner,
      { ...(typeof input === "string" ? { text: input } : (input as InputMessage)), ...fixed },
      signal,
    );
  const calling = (fixed: InputMessage): RemoteCapability => ({
    ...SEND,
    async run(input, signal) {
      const texts = begin(input, signal, fixed);
      for (;;) {
        const step = await texts.next();
        if (step.done) return step.value;
      }
    },
  });
  const named = skills
    .slice(0, MAX_SKILLS)
    .map(
      (one) =>
        [
          capabilityName(one.id),
          { ...calling({ skill: one.id }), description: tidy(one.description || one.name) },
        ] as const,
    );
  const stream: RemoteCapability = { ...STREAM, run: (input, signal) => begin(input, signal) };
  return {
    description,
    version,
    capabilities: { ...Object.fromEntries(named), send: calling({}), stream },
  };
}
