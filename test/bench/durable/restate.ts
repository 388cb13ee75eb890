import { once } from "node:events";
import { createServer, type Http2ServerRequest, type Http2ServerResponse } from "node:http2";
import type { AddressInfo } from "node:net";
import { requirePeer } from "../install-peers.ts";
import type { Message } from "../message.ts";
import { tenSteps, type DurablePlace, type Works } from "./work.ts";

/** The little of Restate's SDK that is used here; it is installed apart (`peers/`) and may be missing. */
export interface Context {
  run(name: string, run: () => Promise<string>): PromiseLike<string>;
}
interface Sdk {
  readonly service: (definition: object) => object;
  readonly object: (definition: object) => object;
  readonly createEndpointHandler: (options: {
    services: object[];
  }) => (request: Http2ServerRequest, response: Http2ServerResponse) => void;
}
interface Clients {
  readonly connect: (options: { url: string }) => {
    serviceClient(service: { name: string }): Works;
  };
}

const NAME = "worker";

export function loadRestate(): Sdk {
  return requirePeer("@restatedev/restate-sdk") as Sdk;
}

/** Serves the work over HTTP/2, so that an invocation keeps one stream for all its steps. Returns the URL to register. */
export async function host(): Promise<string> {
  const { service, createEndpointHandler } = loadRestate();
  const handlers = {
    task: async (_: Context, { seq }: Message) => seq,
    steps: (context: Context) => tenSteps((name, run) => context.run(name, run)),
  };
  const services = [service({ name: NAME, handlers })];
  const server = createServer(createEndpointHandler({ services }));
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Calls a plain service through the ingress, without an idempotency key: Restate's cheapest durable invocation. */
export function open({ servers }: DurablePlace): Works {
  const { connect } = requirePeer("@restatedev/restate-sdk-clients") as Clients;
  const worker = connect({ url: servers }).serviceClient({ name: NAME });
  return { task: (input) => worker.task(input), steps: (input) => worker.steps(input) };
}
