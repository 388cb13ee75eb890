import { agent, topic } from "@plexus/core";
import { openModels } from "@plexus/llm";
import type { Logger } from "@plexus/mesh";
import { startModelServer } from "@plexus/testing";
import { END, START, StateGraph, type NodeContext } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, useMeshes } from "../../../../../test/support/mesh.ts";
import { deploying } from "../../../../../test/chaos/replay/deploying.ts";

type Context = Pick<NodeContext, "effect">;

const meshes = useMeshes();
const ITEMS = ["a", "b", "c"];
const ADVICE = expect.stringContaining('context.effect(["charge", item.id], run)');

async function chargeAndShip(context: Context): Promise<object> {
  for (const name of ["charge", "ship"])
    for (const item of ITEMS) await context.effect(name, () => item);
  return {};
}

const handler = (_: unknown, context: Context) => chargeAndShip(context);

/** Runs a graph with these nodes twice, without any replay. Returns the warnings. */
async function warningsOf(...nodes: ((context: NodeContext) => Promise<unknown>)[]) {
  const warnings: string[] = [];
  const graph = nodes.reduce<StateGraph<{}, z.ZodType, z.ZodType, string>>(
    (built, node, index) =>
      built
        .addNode(`node${index}`, (_, context) => node(context).then(() => ({})))
        .addEdge(START, `node${index}`)
        .addEdge(`node${index}`, END),
    new StateGraph({}) as never,
  );
  const compiled = graph.compile({ log: { warn: (_, text) => void warnings.push(text) } });
  for (const thread of ["first", "second"]) await compiled.invoke({}, { thread });
  return warnings;
}

test("each node that repeats names is warned once, and is shown a key", async () => {
  expect(await warningsOf(chargeAndShip)).toEqual([ADVICE]);
  expect(await warningsOf(chargeAndShip, chargeAndShip)).toEqual([ADVICE, ADVICE]);
});

test("each capability and each named subscription is warned once", async () => {
  const warnings: string[] = [];
  const log: Logger = { ...silent, child: () => log, warn: (_, text) => void warnings.push(text) };
  const mesh = await meshes.join({ log });
  const task = { input: z.void(), output: z.unknown(), durable: true } as const;
  const Till = agent("till", { capabilities: { sell: task, rent: task } });
  await mesh.host(Till, { sell: handler, rent: handler });
  for (const capability of ["sell", "sell", "rent", "rent"] as const)
    await (await mesh.submit(Till, capability, undefined)).result();
  expect(warnings).toEqual([ADVICE, ADVICE]);

  const Sales = topic("sales", { schema: z.number(), durable: true });
  let handled = 0;
  const subscriber = async (sale: number, context: Context) =>
    void (await handler(sale, context), handled++);
  await mesh.subscribe(Sales, subscriber, { name: "books" });
  await mesh.subscribe(Sales, subscriber, { name: "taxes" });
  for (const sale of [1, 2]) await mesh.publish(Sales, sale);
  await expect.poll(() => handled).toBe(4);
  expect(warnings).toEqual([ADVICE, ADVICE, ADVICE, ADVICE]);
});

test.for<[string, (context: Context, item: string) => Promise<unknown>]>([
  ["an input", (context, input) => context.effect("charge", () => 1, { input })],
  ["its own name", (context, item) => context.effect(`charge ${item}`, () => 1)],
  [
    "its own enclosing effect",
    (context, item) => context.effect(`order ${item}`, () => context.effect("charge", () => 1)),
  ],
  ["Plexus's mark unique", (context) => context.effect("charge", () => 1, { unique: true })],
  ["Plexus's mark builtIn", (context) => context.effect("charge", () => 1, { builtIn: true })],
])("a call with %s is not warned", async ([, call]) => {
  const node = (context: Context) => Promise.all(ITEMS.map((item) => call(context, item)));
  expect(await warningsOf(node)).toEqual([]);
});

test("tool loops without keys are warned if their prompts differ, because a replay can swap those", async () => {
  await using server = await startModelServer();
  server.always(({ messages }) => ({ kind: "reply", text: messages.at(-1)!.text }));
  await using llm = await openModels({
    groups: { default: { deployments: [{ model: "m", baseUrl: server.url }] } },
  });
  const ask = async (effects: NodeContext, prompts: string[]) => {
    const answers = [];
    for (const prompt of prompts)
      answers.push((await llm.run("clerk", { prompt, tools: [] }, { effects })).text);
    return answers;
  };
  expect(await warningsOf((context) => ask(context, ["a", "a"]))).toEqual([]);

  let answers: string[] = [];
  const warnings = await deploying(async (context, isNew) => {
    answers = await ask(context, isNew ? ["c", "b"] : ["a", "b"]);
  });
  expect(answers).toEqual(["a", "b"]);
  expect(warnings).toEqual([expect.stringContaining('key: ["triage", item.id]')]);
});
