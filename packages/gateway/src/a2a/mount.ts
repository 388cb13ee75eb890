import type { Edge } from "../server/edge.ts";
import { Cards } from "./cards.ts";
import { mountDiscovery } from "./discovery.ts";
import { serveJsonRpc } from "./json-rpc.ts";
import type { A2aOptions } from "./options.ts";
import { registerPushFormats } from "./push.ts";
import { serveRest } from "./rest.ts";

/** Offers each agent as an agent of A2A at `/a2a/<agent>`. */
export async function mountA2a(edge: Edge, options: A2aOptions): Promise<void> {
  const cards = new Cards(edge, options);
  const service = { edge, options, cards };
  registerPushFormats(edge);
  mountDiscovery(service);
  edge.app.on("POST", ["/a2a/:agent", "/a2a/:agent/"], (c) => serveJsonRpc(service, c));
  edge.app.all("/a2a/:agent/*", (c) => serveRest(service, c));
  if (options.grpc) {
    const port = await (await import("./grpc.ts")).serveGrpc(service, options.grpc.port);
    cards.grpcAddress = options.grpc.address ?? `${new URL(edge.url).hostname}:${port}`;
  }
}
