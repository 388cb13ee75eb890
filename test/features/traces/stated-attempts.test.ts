import { agent, topic, type RetryPolicy } from "@plexus/core";
import { END, START, StateGraph, graphTask, hostGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();
const Item = z.object({ name: z.string() });
const Items = topic("items", { schema: Item, durable: true });
const note = { input: z.string(), output: z.void(), durable: true } as const;
const Post = agent("post", { capabilities: { mail: note, fax: note, wire: note } });
const shop = (retry: RetryPolicy) =>
  agent("shop", { capabilities: { sell: { on: Items, durable: { retry } } } });

async function watched() {
  const warnings: string[] = [];
  const warn = (_: unknown, text = "") => void warnings.push(text);
  const log = { ...silent, warn, child: () => log };
  const mesh = await meshes.join({ log });
  const counts = async () => (await mesh.tasks.search()).counts;
  const warningsAfter = async (completed: number, about: RegExp) => {
    for (const name of ["cup", "jug"]) await mesh.publish(Items, { name });
    await expect.poll(counts, { timeout: 30_000 }).toMatchObject({ completed });
    return warnings.filter((text) => about.test(text));
  };
  return { mesh, warningsAfter };
}

test.each([
  {
    retry: { attempts: 3 },
    said: [expect.stringMatching(/^shop.sell .* post.mail, .*wait: "1d"/)],
  },
  { retry: { attempts: 3, wait: "1h" }, said: [] },
] as const)("a listener with $retry is warned of unawaited tasks", async ({ retry, said }) => {
  const { mesh, warningsAfter } = await watched();
  await mesh.host(Post, { mail() {}, fax() {}, wire() {} });
  await mesh.host(shop(retry), {
    async sell({ name: key }) {
      await mesh.submit(Post, "mail", key, { key });
      await mesh.submit(Post, "fax", key, { key, retry: { wait: "1h" } });
      await (await mesh.submit(Post, "wire", key, { key })).result();
    },
  });
  expect(await warningsAfter(8, /post\./)).toEqual(said);
});

test.each([
  { retry: { attempts: 3 }, node: { compensate() {} }, count: 1 },
  { retry: { attempts: 3 }, node: {}, count: 0 },
  { retry: { attempts: 3 }, node: { compensate() {}, retry: { wait: "1h" } }, count: 0 },
  { retry: { attempts: 3, wait: 0 }, node: { compensate() {} }, count: 0 },
] as const)("a graphTask with $retry and $node has $count warnings", async (one) => {
  const { mesh, warningsAfter } = await watched();
  const graph = new StateGraph({ name: z.string() }, { name: "sale" })
    .addNode("reserve", () => ({}), one.node)
    .addEdge(START, "reserve")
    .addEdge("reserve", END)
    .compile();
  await hostGraph(mesh, graph);
  const run = graphTask(mesh, graph);
  await mesh.host(shop(one.retry), {
    sell: async (item, context) => void (await run(item, context)),
  });
  expect(await warningsAfter(2, /^shop.sell .* graph sale .* compensates/)).toHaveLength(one.count);
});
