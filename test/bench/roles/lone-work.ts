import { agent, entity, topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { z } from "zod";
import type { Place } from "../contenders/contender.ts";
import { serve } from "../serve.ts";

const Tickets = topic("tickets.{customer}", {
  schema: z.object({ customer: z.string() }),
  durable: true,
});
const Desk = agent("desk", {
  capabilities: {
    sort: { on: Tickets },
    answer: { input: z.null(), output: z.void(), durable: true },
  },
});
const Counter = entity("counter", {
  state: z.number(),
  initial: 0,
  events: { added: z.null() },
  fold: { added: (count) => count + 1 },
  commands: { add: { input: z.null(), output: z.void() } },
});

let started = Promise.withResolvers<number>();
const noteStart = (): void => started.resolve(performance.timeOrigin + performance.now());
const node = () => (noteStart(), { isDone: true });
const graph = new StateGraph({ isDone: z.boolean() }, { name: "one-step" })
  .addNode("only", node)
  .addEdge(START, "only")
  .addEdge("only", END)
  .compile();

export type Kind = "event" | "task" | "direct command" | "durable command" | "run";
let send: Record<Kind, () => Promise<unknown>>;

const step = async () => "done";

const loneWork = {
  /** The handlers of the event and the task record one effect. */
  async host({ servers, namespace }: Place) {
    const mesh = await connect({ servers, mesh: namespace, http: false });
    await mesh.host(Desk, {
      sort: async (_, context) => void (noteStart(), await context.effect(["step"], step)),
      answer: async (_, context) => void (noteStart(), await context.effect(["step"], step)),
    });
    await mesh.host(Counter, { add: (_, context) => (noteStart(), context.emit("added", null)) });
    await hostGraph(mesh, graph);
    const [counter, remote] = [mesh.get(Counter, "a"), remoteGraph(mesh, graph)];
    send = {
      event: () => mesh.publish(Tickets, { customer: "a" }),
      task: () => mesh.submit(Desk, "answer", null),
      "direct command": () => counter.add(null),
      "durable command": () => counter.add.send(null),
      run: () => remote.invoke({ isDone: false }, { durability: "sync" }),
    };
  },
  /** Sends one piece of work, and returns when that was and when its handler started, by the wall clock. */
  async one(kind: Kind) {
    started = Promise.withResolvers();
    const sentAt = performance.timeOrigin + performance.now();
    await send[kind]();
    return { sentAt, startedAt: await started.promise };
  },
};

export type LoneWork = typeof loneWork;
serve(loneWork);
