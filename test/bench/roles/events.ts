import { once } from "node:events";
import { Agent, request } from "node:http";
import { createServer } from "node:http2";
import { jetstream, jetstreamManager, type JsMsg } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { agent, topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { z } from "zod";
import { now, sleep } from "../clock.ts";
import type { Place } from "../contenders/contender.ts";
import { loadRestate, type Context } from "../durable/restate.ts";
import { serve } from "../serve.ts";

export type Engine = "plexus" | "subscription" | "restate" | "nats";

export interface Work {
  readonly events: number;
  readonly keys: number;
  readonly hosts: number;
  /** How many events a host handles at once. Restate has no such limit. */
  readonly slots: number;
  readonly longestMs: number;
  /** For each key, the ms that the step of each event waits. Default: none. */
  readonly waits?: number[][];
  /** The ms between two events. Default: a key publishes as soon as its last event is stored. */
  readonly everyMs?: number;
  /** The handler passes each event on to a second one. */
  readonly chain?: boolean;
  readonly gather?: boolean;
  /** The handler records no step. */
  readonly cheap?: boolean;
}

export interface Handled extends Pick<Ticket, "customer" | "n" | "sentMs"> {
  readonly atMs: number;
}

interface ObjectContext extends Context {
  objectSendClient(object: object, key: string): { reply(ticket: Ticket): void };
}

const Ticket = z.object({
  customer: z.string(),
  n: z.number(),
  ms: z.number(),
  chain: z.boolean(),
  sentMs: z.number(),
});
type Ticket = z.infer<typeof Ticket>;
const Tickets = topic("tickets.{customer}", { schema: Ticket, durable: true });
/** A subscription handles one event of each partition at a time. */
const Partitioned = topic("tickets.{customer}", { schema: Ticket, durable: { partitions: 64 } });
const Sorted = topic("sorted.{customer}", { schema: Ticket, durable: true });
const Triage = agent("triage", { capabilities: { sort: { on: Tickets }, reply: { on: Sorted } } });
const Digest = agent("digest", {
  capabilities: { read: { on: { topic: Tickets, gather: true } } },
});

const handled: Handled[] = [];

async function classify({ ms }: Ticket): Promise<string> {
  if (ms > 0) await sleep(ms);
  return "classified";
}

function finish({ customer, n, sentMs }: Ticket): void {
  handled.push({ customer, n, sentMs, atMs: now() });
}

const join = ({ servers, namespace }: Place) => connect({ servers, mesh: namespace, http: false });
const joinNats = ({ servers }: Place) => connectNats({ servers, noAsyncTraces: true });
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

let send: (ticket: Ticket) => Promise<unknown>;

const events = {
  async plexus(place: Place, { slots: taskConcurrency, gather, cheap }: Work) {
    const mesh = await join(place);
    if (gather) {
      await mesh.host(
        Digest,
        {
          async read(tickets, context) {
            await context.effect(["model"], () => classify(tickets[0]!));
            tickets.forEach(finish);
          },
        },
        { taskConcurrency },
      );
      return;
    }
    await mesh.host(
      Triage,
      {
        async sort(ticket, context) {
          if (!cheap) await context.effect(["model"], () => classify(ticket));
          if (ticket.chain) context.emit(Sorted, ticket);
          else finish(ticket);
        },
        async reply(ticket, context) {
          await context.effect(["model"], () => classify(ticket));
          finish(ticket);
        },
      },
      { taskConcurrency },
    );
  },
  async subscription(place: Place, { cheap }: Work) {
    const mesh = await join(place);
    await mesh.subscribe(
      Partitioned,
      async (ticket, context) => {
        if (!cheap) await context.effect(["model"], () => classify(ticket));
        finish(ticket);
      },
      { name: "triage" },
    );
  },
  /** Serves two virtual objects for each customer, on a port that the hosts share. */
  async restate(port: number) {
    const { object, createEndpointHandler } = loadRestate();
    const handlers = {
      async reply(context: Context, ticket: Ticket) {
        await context.run("model", () => classify(ticket));
        finish(ticket);
      },
    };
    const replier = object({ name: "replier", handlers });
    const sort = async (context: ObjectContext, ticket: Ticket) => {
      await context.run("model", () => classify(ticket));
      if (ticket.chain) context.objectSendClient(replier, ticket.customer).reply(ticket);
      else finish(ticket);
    };
    const services = [object({ name: "worker", handlers: { sort } }), replier];
    const server = createServer(createEndpointHandler({ services }));
    await once(server.listen({ port, host: "127.0.0.1", reusePort: true }), "listening");
  },
  /** Stores each step and acknowledges its event, without any order or recovery. */
  async nats(place: Place, { hosts, slots }: Work) {
    const manager = await jetstreamManager(await joinNats(place));
    await manager.streams.add({ name: "tickets", subjects: ["tickets.*", "sorted.*"] });
    await manager.streams.add({ name: "results", subjects: ["results.*"] });
    await manager.consumers.add("tickets", {
      durable_name: "hosts",
      ack_policy: "explicit",
      max_ack_pending: hosts * slots,
    });
    const client = manager.jetstream();
    const handle = async (message: JsMsg) => {
      const { seq, subject, data } = message;
      const ticket = message.json<Ticket>();
      await client.publish(`results.${seq}`, await classify(ticket));
      if (ticket.chain && subject.startsWith("tickets."))
        await client.publish(`sorted.${ticket.customer}`, data, { msgID: String(seq) });
      else finish(ticket);
      message.ack();
    };
    const consumer = await client.consumers.get("tickets", "hosts");
    await consumer.consume({ max_messages: slots, callback: (one) => void handle(one) });
  },
  /** Makes this process the publisher. For Restate, `servers` is the URL of the ingress. */
  async connect(engine: Engine, place: Place) {
    if (engine === "plexus" || engine === "subscription") {
      const mesh = await join(place);
      send = (ticket) => mesh.publish(engine === "plexus" ? Tickets : Partitioned, ticket);
    } else if (engine === "nats") {
      const client = jetstream(await joinNats(place));
      send = (ticket) => client.publish(`tickets.${ticket.customer}`, JSON.stringify(ticket));
    } else send = (ticket) => post(`${place.servers}/worker/${ticket.customer}/sort/send`, ticket);
  },
  /** Publishes each customer's tickets in order. Resolves with the time of the first one. */
  async publish({ events: count, keys, longestMs, waits, everyMs, chain = false }: Work) {
    const beganMs = now();
    const sending = Array.from({ length: keys }, async (_, key) => {
      for (let n = 0; n * keys + key < count && now() < beganMs + longestMs; n++) {
        if (everyMs) await sleep(Math.max(0, beganMs + (n * keys + key) * everyMs - now()));
        await send({ customer: `c${key}`, n, ms: waits?.[key]?.[n] ?? 0, chain, sentMs: now() });
      }
    });
    await Promise.all(sending);
    return beganMs;
  },
  /** Resolves with the time at which the broker has removed the listeners' last task. */
  async emptied(place: Place, deadlineMs: number) {
    const { streams } = await jetstreamManager(await joinNats(place));
    const query = { subjects_filter: `${place.namespace}.task.*.*.normal.*.*` };
    while (now() < deadlineMs) {
      const { state } = await streams.info(`${place.namespace}-tasks`, query);
      if (Object.keys(state.subjects ?? {}).length === 0) return now();
      await sleep(100);
    }
    throw new Error("the broker still holds finished tasks");
  },
  pid: async () => process.pid,
  /** Returns the tickets that this host has handled since the last call. */
  handled: async () => handled.splice(0),
};

export type Events = typeof events;
serve(events);
