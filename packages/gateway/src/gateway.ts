import { setMaxListeners } from "node:events";
import type { Mesh } from "@plexus/mesh";
import { Disclosed } from "./base/errors.ts";
import { Callers, proofOf } from "./callers/callers.ts";
import { Proofs } from "./callers/proofs.ts";
import { checkTenantRights } from "./tenant-rights.ts";
import { mountResourceMetadata } from "./callers/resource-metadata.ts";
import { openFacade } from "./facade/facade.ts";
import { checkGatewayOptions, type GatewayOptions } from "./options.ts";
import { PROTOCOLS } from "./protocols.ts";
import { createApp } from "./server/app.ts";
import type { Edge } from "./server/edge.ts";
import { Listener } from "./server/listener.ts";

/** A running gateway. */
export interface Gateway extends AsyncDisposable {
  /** The URL at which callers reach the gateway: the option `url`, or else {@link address}. */
  readonly url: string;
  /** The URL on which this replica listens. */
  readonly address: string;
  /** Stops accepting requests, ends event streams and waits for running calls. The mesh stays open. */
  close(): Promise<void>;
}

/**
 * Starts a gateway, which offers the agents of a mesh to outside callers by HTTP, MCP and A2A. Rejects with `INVALID_INPUT` for
 * bad options, or with `CONFLICT` if the port is taken.
 *
 * @example
 * ```ts
 * import { connect, shutdownSignal } from "plexus";
 * import { startGateway } from "plexus/gateway";
 *
 * await using mesh = await connect();
 * await using gateway = await startGateway(mesh, { port: 4280 });
 * console.log(gateway.url);
 * await shutdownSignal();
 * ```
 */
export async function startGateway(mesh: Mesh, options: GatewayOptions = {}): Promise<Gateway> {
  const checked = checkGatewayOptions(options);
  const listener = new Listener(mesh, checked);
  const address = await listener.listen();
  const url = checked.url ?? address;
  const closing = new AbortController();
  setMaxListeners(0, closing.signal);
  const closers: (() => unknown)[] = [];
  const end = async (): Promise<void> => {
    closing.abort(new Disclosed("CANCELED", "The gateway is closing.", { retryable: true }));
    await listener.close();
    for (const closer of closers.toReversed()) {
      try {
        await closer();
      } catch (err) {
        mesh.log.warn({ err }, "a part of the gateway did not close");
      }
    }
  };
  let ended: Promise<void> | undefined;
  const close = () => (ended ??= end());
  try {
    const facade = await openFacade(mesh, checked);
    closers.push(() => facade.catalog.close());
    checkTenantRights(facade, checked);
    const proofs = new Proofs(facade, url);
    const callers = new Callers(proofs, checked.limits.recheck);
    closers.push(() => callers.close());
    const edge: Edge = {
      ...facade,
      app: createApp(mesh.log),
      receivers: listener.receivers,
      url,
      closing: closing.signal,
      caller: (c) => callers.of(c),
      authenticate: (proof) => proofs.authenticate(proof),
      recognize: (method) => void callers.authMethods.push(method),
      onClose: (closer) => void closers.push(closer),
    };
    mountResourceMetadata(edge);
    for (const mount of PROTOCOLS) await mount(edge, checked);
    await facade.catalog.settled();
    listener.serve(edge.app, (request) => proofs.authenticate(proofOf(request)));
  } catch (error) {
    await close();
    throw error;
  }
  return { url, address, close, [Symbol.asyncDispose]: close };
}
