import { EventEmitter, on } from "node:events";
import { agent, topic } from "@plexus/core";
import { connect, type Mesh } from "@plexus/mesh";
import { z } from "zod";
import { sleep } from "../clock.ts";
import type { Place } from "../contenders/contender.ts";
import { serve } from "../serve.ts";

const Order = z.object({ customer: z.string(), text: z.string() });
const TEXT = "x".repeat(300);

const hosted: { handled: number; readonly due: EventEmitter }[] = [];
let last: Mesh;

/** Hosts a listener with a topic and a connection of its own. Each handled event is replaced. */
async function listen(place: Place, name: string, isolated: boolean, taskConcurrency: number) {
  const { servers, namespace } = place;
  const mesh = await connect({ servers, mesh: namespace, isolated, http: false });
  const Orders = topic(`${name}.{customer}`, { schema: Order, durable: true });
  const listener = { handled: 0, due: new EventEmitter() };
  hosted.push(listener);
  await mesh.host(
    agent(name, { capabilities: { sort: { on: Orders } } }),
    {
      async sort({ customer }, context) {
        await context.effect(["model"], async () => "classified");
        listener.handled += 1;
        listener.due.emit("key", customer);
      },
    },
    { taskConcurrency },
  );
  last = mesh;
  // This loop publishes outside the handler, so that an event is not a follow-up of the last one.
  // A failed publication ends the process, and with it the sample.
  void (async () => {
    for await (const [customer] of on(listener.due, "key"))
      void mesh.publish(Orders, { customer: String(customer), text: TEXT });
  })();
}

const listeners = {
  /** Starts listeners at once, as a deploy does, with their connections spread over the brokers. */
  async host(place: Place, count: number, isolated: boolean, slots: number) {
    // One connection creates the mesh, because a cluster may be slow to answer many creators.
    const { servers, namespace } = place;
    const first = await connect({ servers, mesh: namespace, isolated, http: false });
    await first[Symbol.asyncDispose]();
    const urls = servers.split(",");
    const starts = Array.from({ length: count }, (_, at) =>
      listen({ ...place, servers: urls[at % urls.length]! }, `listener-${at}`, isolated, slots),
    );
    await Promise.all(starts);
  },
  /** Publishes the first event of so many keys for each listener. */
  async begin(keys: number) {
    for (const { due } of hosted) for (let key = 0; key < keys; key++) due.emit("key", `c${key}`);
  },
  /** True if the last instance has dispatched events. */
  async isDispatching() {
    return /^plexus_events_received_total\{.*\} [1-9]/m.test(await last.metrics.metrics());
  },
  /** Resolves when each listener has handled so many events. */
  async handle(events: number) {
    while (hosted.some(({ handled }) => handled < events)) await sleep(50);
  },
  /** Returns each listener's count of handled events, and the CPU time of this process. */
  async totals() {
    const { user, system } = process.cpuUsage();
    return { handled: hosted.map(({ handled }) => handled), cpuMs: (user + system) / 1_000 };
  },
};

export type Listeners = typeof listeners;
serve(listeners);
