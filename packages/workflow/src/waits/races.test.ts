import { expect, test, vi } from "vitest";
import { StateGraph } from "../graph/graph.ts";
import { END, START } from "../model/command.ts";
import type { NodeContext } from "../model/context.ts";
import { MemoryCheckpointer } from "../storage/memory-checkpointer.ts";

const paid = async (ctx: NodeContext) => (ctx.waitFor("paid"), {});
const nap = async (ctx: NodeContext) => (ctx.sleep("1h"), {});
const inTime = (ctx: NodeContext) => Promise.race([paid(ctx), nap(ctx)]);

test.each<[string, (state: unknown, ctx: NodeContext) => Promise<object>, number]>([
  ["a race against a sleep in a helper", (_, ctx) => inTime(ctx), 1],
  ["a wait without a race", (_, ctx) => paid(ctx), 0],
  [
    "a race without a wait",
    (_, ctx) => Promise.race(["a", "b"].map((name) => ctx.effect(name, () => ({})))),
    0,
  ],
])(
  "where races are not checked, a node with %s is warned of at most once",
  async (_, node, count) => {
    vi.stubEnv("PLEXUS_CHECK_RACES", "0");
    const warnings: string[] = [];
    const graph = new StateGraph({})
      .addNode("collect", node)
      .addEdge(START, "collect")
      .addEdge("collect", END)
      .compile({
        checkpointer: new MemoryCheckpointer(),
        log: { warn: (__, text) => void warnings.push(text) },
      });
    for (const thread of ["a", "b"]) await graph.invoke({}, { thread });
    expect(warnings.filter((text) => text.includes("Promise.race"))).toHaveLength(count);
  },
);
