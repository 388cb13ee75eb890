import { once } from "node:events";
import { Agent, request } from "node:http";
import { createServer } from "node:http2";
import { agent, topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { z } from "zod";
import { now, sleep } from "../clock.ts";
import type { Place } from "../contenders/contender.ts";
import { loadRestate, type Context } from "../durable/restate.ts";
import { serve } from "../serve.ts";

const Ticket = z.object({ customer: z.string(), n: z.number(), ms: z.number() });
type Ticket = z.infer<typeof Ticket>;
const Tickets = topic("tickets.{customer}", { schema: Ticket, durable: true });
const Triage = agent("triage", { capabilities: { sort: { on: Tickets } } });

const handled: { customer: string; n: number; atMs: number }[] = [];

async function handle({ customer, n, ms }: Ticket, step: Context["run"]): Promise<void> {
  await step("model", async () => {
    if (ms > 0) await sleep(ms);
    return "classified";
  });
  handled.push({ customer, n, atMs: now() });
}

const join = ({ servers, namespace }: Place) => connect({ servers, mesh: namespace, http: false });
const sockets = new Agent({ keepAlive: true, maxSockets: 64 });

function post(url: string, ticket: Ticket): Promise<void> {
  const headers = { "content-type": "application/json" };
  return new Promise((resolve, reject) => {
    request(url, { method: "POST", agent: sockets, headers }, (answer) => {
      if (answer.statusCode! >= 300) reject(new Error(`Restate answers ${answer.statusCode}`));
      answer.resume().on("end", resolve);
    })
      .on("error", reject)
      .end(JSON.stringify(ticket));
  });
}

const events = {
  async plexus(place: Place, taskConcurrency: number) {
    const mesh = await join(place);
    await mesh.host(
      Triage,
      { sort: (ticket, context) => handle(ticket, (name, run) => context.effect(name, run)) },
      { taskConcurrency },
    );
  },
  /** Serves a virtual object for each customer, on a port that the hosts share. */
  async restate(port: number) {
    const { object, createEndpointHandler } = loadRestate();
    const handlers = {
      sort: (context: Context, ticket: Ticket) =>
        handle(ticket, (name, run) => context.run(name, run)),
    };
    const services = [object({ name: "worker", handlers })];
    const server = createServer(createEndpointHandler({ services }));
    await once(server.listen({ port, host: "127.0.0.1", reusePort: true }), "listening");
  },
  /** Publishes each customer's tickets in order, to a mesh or to Restate's ingress. Resolves with the time of the first publication. */
  async publish(to: Place | string, chains: number[][]) {
    const mesh = typeof to === "string" ? to : await join(to);
    const beganMs = now();
    const sending = chains.map(async (chain, key) => {
      for (const [n, ms] of chain.entries()) {
        const ticket = { customer: `c${key}`, n, ms };
        if (typeof mesh === "string") await post(`${mesh}/worker/c${key}/sort/send`, ticket);
        else await mesh.publish(Tickets, ticket);
      }
    });
    await Promise.all(sending);
    return beganMs;
  },
  /** Returns the tickets that this host has handled since the last call. */
  handled: async () => handled.splice(0),
};

export type Events = typeof events;
serve(events);
