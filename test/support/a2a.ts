import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { SendMessageRequest, type StreamResponse } from "@a2a-js/sdk";
import {
  ClientFactory,
  JsonRpcTransportFactory,
  RestTransportFactory,
  type Client,
} from "@a2a-js/sdk/client";
import { GrpcTransportFactory } from "@a2a-js/sdk/client/grpc";
import { agent, onAbort, raceSignal } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { END, START, StateGraph, graphTask, hostGraph } from "@plexus/workflow";
import { onTestFinished } from "vitest";
import { z } from "zod";
import { gate } from "./mesh.ts";

export const BINDINGS = ["JSONRPC", "HTTP+JSON", "GRPC"] as const;

const text = { input: z.string(), output: z.string() };
export const Desk = agent("desk", {
  capabilities: {
    greet: { input: z.object({ name: z.string() }), output: z.string() },
    add: {
      input: z.object({ a: z.number(), b: z.number() }),
      output: z.object({ sum: z.number() }),
    },
    spell: { ...text, stream: z.string() },
    flood: { ...text, stream: z.string() },
    file: { ...text, durable: true },
    refund: { input: z.object({}), output: z.unknown(), durable: true },
  },
});
const refund = new StateGraph({ sure: z.boolean() }, { name: "refund" })
  .addNode("ask", (_, ctx) => ({ sure: ctx.interrupt("Pay?", z.boolean(), { for: "caller" }) }))
  .addEdge(START, "ask")
  .addEdge("ask", END)
  .compile();

/** Its tasks of `file` last until `finish()`. */
export async function hostDesk(mesh: Mesh, { graph = false } = {}) {
  const done = gate();
  const desk = { finish: () => done.open(), filed: [] as string[], flooded: 0, left: false };
  if (graph) await hostGraph(mesh, refund);
  await mesh.host(Desk, {
    greet: ({ name }) => `Hello, ${name}`,
    add: ({ a, b }) => ({ sum: a + b }),
    async *spell(word) {
      yield* word;
      if (word.endsWith("!")) throw new Error("too loud");
      return word;
    },
    async *flood(_, { signal }) {
      onAbort(signal, () => (desk.left = true));
      for (; ; desk.flooded++) yield "x".repeat(50_000);
    },
    async file(input, { signal }) {
      desk.filed.push(input);
      await raceSignal(done.opened, signal);
      return `filed ${input}`;
    },
    refund: graphTask(mesh, refund),
  });
  return desk;
}

/** The official client of 1.0, with only this binding. */
export function deskClient(
  url: string,
  binding: string,
  grpc: ConstructorParameters<typeof GrpcTransportFactory>[0] = {},
  name = "desk",
): Promise<Client> {
  const all = [
    new JsonRpcTransportFactory(),
    new RestTransportFactory(),
    new GrpcTransportFactory(grpc),
  ];
  const transports = all.filter(({ protocolName }) => protocolName === binding);
  return new ClientFactory({ transports }).createFromUrl(`${url}/a2a/${name}/`);
}

export function ask(
  skill: string,
  value: unknown,
  configuration?: object,
  fields?: object,
): SendMessageRequest {
  const parts = [typeof value === "string" ? { text: value } : { data: value }];
  const message = {
    messageId: randomUUID(),
    role: "ROLE_USER",
    parts,
    metadata: { skill },
    ...fields,
  };
  return SendMessageRequest.fromJSON({ message, configuration });
}

/** Of each event, its state or its content. */
export function story(events: AsyncIterable<StreamResponse>): Promise<unknown[]> {
  return Array.fromAsync(events, ({ payload }) => {
    if (payload!.$case === "artifactUpdate")
      return payload!.value.artifact!.parts[0]!.content!.value;
    return payload!.$case === "message"
      ? payload!.value.parts[0]!.content!.value
      : payload!.value.status!.state;
  });
}

/** Serves until the test ends, and resolves with the origin. */
export async function serve(listener: RequestListener): Promise<string> {
  const server = createServer({ keepAliveTimeout: 0 }, listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Takes webhooks. While `silent`, it leaves them unanswered. */
export async function receiver() {
  const got: { headers: IncomingHttpHeaders; body: unknown }[] = [];
  const hook = { url: "", got, silent: false };
  hook.url = await serve((request, response) => {
    void json(request).then((body) => {
      got.push({ headers: request.headers, body });
      return hook.silent || response.end();
    });
  });
  return hook;
}
