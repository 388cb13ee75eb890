import {
  decodePayload,
  describeEntity,
  isTransient,
  knownToSender,
  undeclaredFields,
  type AgentDescription,
} from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import type { Arrived } from "../../data/partitions/command.ts";
import type { PartitionContext } from "../../data/partitions/hosted-partition.ts";
import { ask } from "../../runtime/control/control-request.ts";
import type { Peer } from "../../runtime/directory.ts";

const ANSWER_MS = 1_000;
const descriptions = new WeakMap<Peer, AgentDescription>();

/**
 * Looks for a host whose contract has a command that this host has refused, and accepts its input. If there is one, this host gives up its
 * partitions for a while. Resolves with true if the command should wait for such a host.
 */
export async function giveWayToAbleOwner(
  host: PartitionContext,
  { name, command, envelope }: Arrived,
): Promise<boolean> {
  const {
    contract,
    services: { runtime },
  } = host;
  const peers = runtime.directory
    .candidates(contract.name, name)
    .filter(({ id }) => id !== host.instance);
  if (peers.length === 0) return false;
  const { problemOf } = await import("../../base/json-schema-problem.ts");
  const isMeant = knownToSender(envelope.contentType) ?? (() => false);
  const fits = (schema: unknown, input: unknown): boolean =>
    !problemOf(schema, input) && !undeclaredFields(schema, input).some(isMeant);
  const accepts = ({ capabilities: { [name]: spec } }: AgentDescription): boolean =>
    ifReadable(() => spec && fits(spec.input, decodePayload(command.input!) ?? null)) === true;
  // JSON Schema does not show a refinement, so it cannot tell whether another host has the one that has refused the input here.
  if (accepts(describeEntity(contract))) return false;
  const verdicts = peers.map(async (peer) => {
    try {
      if (!descriptions.has(peer)) {
        const report = await ask(runtime, peer.id, "describe", ANSWER_MS);
        descriptions.set(peer, (report as { description: AgentDescription }).description);
      }
    } catch (error) {
      return isTransient(error); // a silent host either answers later or leaves the registry
    }
    if (!accepts(descriptions.get(peer)!)) return false;
    host.health.giveWay(peer);
    return true;
  });
  return (await Promise.all(verdicts)).includes(true);
}
