import { RequestError } from "@nats-io/transport-node";
import { MeshError, OLDEST_BROKER, isSupportedBroker, retrying } from "@plexus/core";
import type { Link } from "../connection/link.ts";

const PATIENCE_MS = 1_000; // servers that have just started may not know each other yet
const PAUSE_MS = 100;

/**
 * Checks that JetStream answers on this server, in its cluster, or in the chosen domain. A server's own info says nothing about other
 * servers, so this calls the API. Throws `INCOMPATIBLE_BROKER` if nothing responds,
 * or if this server is too old.
 */
export async function assertJetStream(link: Link): Promise<void> {
  const { connection, domain } = link;
  if (connection.info) assertSupported(connection.getServer(), connection.info.version);
  if (connection.info?.jetstream && domain === undefined) return;
  const ask = () => connection.request(`${link.api}.INFO`, "", { timeout: PATIENCE_MS });
  await retrying(ask, { forMs: PATIENCE_MS, pause: PAUSE_MS }).catch((cause: unknown) => {
    throw absent(cause, domain);
  });
}

function assertSupported(server: string, version: string): void {
  if (isSupportedBroker(version)) return;
  const text = `The broker at ${server} is nats-server ${version}, and Plexus needs ${OLDEST_BROKER} or newer, because earlier versions can lose confirmed writes. Upgrade the brokers first.`;
  throw new MeshError("INCOMPATIBLE_BROKER", text);
}

function absent(cause: unknown, domain: string | undefined): MeshError {
  if (!(cause instanceof RequestError && cause.isNoResponders())) {
    return new MeshError("NOT_CONNECTED", "JetStream does not answer.", { cause });
  }
  const text =
    domain === undefined
      ? 'The NATS server runs without JetStream, which holds the registry. Start it with -js. If it is a leaf node, name the JetStream domain of its hub: connect({ domain: "hub" }), or PLEXUS_DOMAIN.'
      : `No JetStream of domain ${domain} can be reached from this NATS server: its leaf node connection is down, or the name is wrong. Compare the name with "domain" in the jetstream block of the server that keeps the mesh.`;
  return new MeshError("INCOMPATIBLE_BROKER", text, { cause });
}
