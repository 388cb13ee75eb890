import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test, vi } from "vitest";
import { StateGraph } from "../graph/graph.ts";
import { END, START } from "../model/command.ts";
import type { NodeContext } from "../model/context.ts";
import { MemoryCheckpointer } from "../storage/memory-checkpointer.ts";

const paid = async (ctx: NodeContext) => (ctx.waitFor("paid"), {});
const nap = async (ctx: NodeContext) => (ctx.sleep("1h"), {});
const inTime = (ctx: NodeContext) => Promise.race([paid(ctx), nap(ctx)]);

// The test runner transforms its modules, so that their positions differ from those in their files.
const folder = mkdtempSync(join(tmpdir(), "plexus-races-"));
afterAll(() => rmSync(folder, { recursive: true }));
writeFileSync(
  join(folder, "helpers.cjs"),
  `const later = async (ctx) => (await null, await null, ctx.waitFor("paid"));
   exports.direct = (ctx) => Promise.race([ctx.interrupt("ok?"), ctx.waitFor("paid")]);
   exports.plain = async (ctx) => await later(ctx);
   exports.awaited = async (ctx) => await Promise.race([later(ctx), later(ctx)]);`,
);
const helpers = createRequire(import.meta.url)(join(folder, "helpers.cjs")) as Record<
  "direct" | "plain" | "awaited",
  typeof paid
>;

test.each<[string, (state: unknown, ctx: NodeContext) => Promise<object>, number]>([
  [
    "a race in its own function",
    (_, ctx) => Promise.any([paid(ctx), ctx.effect("poll", () => ({}))]),
    1,
  ],
  ["a race against a sleep in a helper", (_, ctx) => inTime(ctx), 1],
  ["a race of two waits in a helper", (_, ctx) => helpers.direct(ctx), 1],
  ["a race of two branches in a helper", (_, ctx) => helpers.awaited(ctx), 1],
  ["a helper beside one that races", (_, ctx) => helpers.plain(ctx), 0],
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
