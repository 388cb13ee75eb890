import { agent, topic } from "@plexus/core";
import { forward } from "@plexus/gateway";
import { connect, type Mesh } from "@plexus/mesh";
import { z } from "zod";
import type { Place } from "../contenders/contender.ts";
import { serve } from "../serve.ts";

const schema = z.object({ customer: z.string() });
const Tickets = topic("tickets.{customer}", { schema, durable: true });
const Replies = topic("replies.{customer}", { schema, durable: true });
const Desk = agent("desk", { capabilities: { answer: { on: Tickets } } });

const waiting = new Map<string, () => void>();
let mesh: Mesh;

/** The same role is the host in one process, and the customers in another. */
const forwarder = {
  async connect({ servers, namespace }: Place) {
    mesh = await connect({ servers, mesh: namespace, http: false });
  },

  /** @param url that of the service, or "" for a handler in TypeScript */
  async host(url: string, secret: string) {
    await mesh.host(Desk, {
      answer: url
        ? forward(url, { emits: [Replies], secret })
        : (ticket, context) => context.emit(Replies, ticket),
    });
  },

  async listen() {
    await mesh.subscribe(Replies, ({ customer }) => waiting.get(customer)!());
  },

  /** Each customer sends its next ticket when it has its reply. Returns the median and the rate. */
  async load(customers: number, forMs: number) {
    const times: number[] = [];
    const beganMs = performance.now();
    const converse = async (customer: string): Promise<void> => {
      while (performance.now() - beganMs < forMs) {
        const sentMs = performance.now();
        const replied = new Promise<void>((resolve) => void waiting.set(customer, resolve));
        await Promise.all([mesh.publish(Tickets, { customer }), replied]);
        times.push(performance.now() - sentMs);
      }
    };
    await Promise.all(Array.from({ length: customers }, (_, index) => converse(`c${index}`)));
    const perSecond = (1_000 * times.length) / (performance.now() - beganMs);
    return { medianMs: times.toSorted((a, b) => a - b)[times.length >> 1]!, perSecond };
  },
};
export type Forwarder = typeof forwarder;

serve(forwarder);
