import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { agent, topic } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { END, START, StateGraph, graphTask, hostGraph } from "@plexus/workflow";
import { onTestFinished } from "vitest";
import { z } from "zod";

export const Orders = topic("orders.{shop}", {
  schema: z.object({ shop: z.string(), n: z.number() }),
  durable: {},
});

/** The body of an answer, of any shape. */
export async function jsonOf(answer: Response | Promise<Response>) {
  return JSON.parse(await (await answer).text());
}

/** The server-sent events of an answer. */
export async function* eventsOf({ body }: Response) {
  let rest = "";
  for await (const part of body!.pipeThrough(new TextDecoderStream())) {
    const frames = (rest + part).split("\n\n");
    rest = frames.pop()!;
    for (const frame of frames) {
      const [event, id, data] = ["event", "id", "data"].map(
        (name) => new RegExp(`^${name}: (.*)`, "m").exec(frame)?.[1],
      );
      if (data !== undefined) yield { event, id, data: JSON.parse(data) };
    }
  }
}

/** A server on this machine that ends with the test. Resolves with its port. */
export async function serve(
  answer: (request: IncomingMessage, body: string) => Promise<[status: number, json?: unknown]>,
  headers: Record<string, string> = {},
): Promise<number> {
  const server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
    text(request)
      .then((body) => answer(request, body))
      .then(
        ([status, json]) => response.writeHead(status, headers).end(JSON.stringify(json)),
        () => response.destroy(),
      );
  });
  onTestFinished(() => server.close().closeAllConnections());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}

/** Hosts `refunds.pay`, whose tasks ask "Pay?". */
export async function hostRefunds(mesh: Mesh): Promise<void> {
  const graph = new StateGraph({ sure: z.boolean() }, { name: "refund" })
    .addNode("ask", (_, ctx) => ({ sure: ctx.interrupt("Pay?", z.boolean(), { for: "caller" }) }))
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
  const pay = { input: z.object({}), output: z.unknown(), durable: true } as const;
  await hostGraph(mesh, graph);
  await mesh.host(agent("refunds", { capabilities: { pay } }), { pay: graphTask(mesh, graph) });
}
