import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { agent } from "@plexus/core";
import type { TaskContext } from "@plexus/mesh";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { generateText, tool } from "ai";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";
import { useModels } from "../support/models.ts";

const meshes = useMeshes();
const models = useModels();
const retry = { attempts: 2, first: 1, max: 1 };

type Handler = (context: Pick<TaskContext, "effect">) => Promise<void>;

async function inTask(handler: Handler): Promise<unknown> {
  const mesh = await meshes.join();
  const write = { input: z.void(), output: z.void(), durable: { retry } };
  const Writer = agent("writer", { capabilities: { write } });
  await mesh.host(Writer, { write: (_, context) => handler(context) });
  return (await mesh.submit(Writer, "write", undefined)).result();
}

async function inNode(handler: Handler): Promise<unknown> {
  const mesh = await meshes.join();
  const graph = new StateGraph({ text: z.string().optional() }, { name: "writer" })
    .addNode("write", (_, context) => handler(context), { retry })
    .addEdge(START, "write")
    .addEdge("write", END)
    .compile();
  await hostGraph(mesh, graph);
  return remoteGraph(mesh, graph).invoke({}, { thread: "t" });
}

function execute(): string {
  throw new RangeError("No such city.");
}

describe.each([
  ["task", inTask],
  ["node", inNode],
])("in a %s", (_, run) => {
  test("the result of generateText is recorded, also with a tool that has failed", async () => {
    const server = await models.server();
    server.next({ kind: "reply", text: "I look.", toolCalls: [{ name: "weather", input: {} }] });
    const model = createOpenAICompatible({ name: "stub", baseURL: server.url })("stub-model");
    const tools = { weather: tool({ inputSchema: z.object({}), execute }) };
    const seen: unknown[] = [];
    await run(async (context) => {
      seen.push(await context.effect(["ask"], () => generateText({ model, tools, prompt: "Hi" })));
      if (seen.length === 1) throw new Error("Synthetic.");
    });
    expect(seen[1]).toMatchObject({
      text: "I look.",
      usage: { inputTokens: expect.any(Number) },
      steps: [{ toolCalls: [{ toolName: "weather" }] }],
      content: [{}, {}, { error: { name: "RangeError", message: "No such city." } }],
    });
    expect([seen[0], server.count]).toStrictEqual([seen[1], 1]);
  });

  class Endless {
    get next(): Endless {
      return new Endless();
    }
  }

  test.each([
    [/value\.page .* instance of Response/, { page: new Response("") }],
    [/nested deeper/, new Endless()],
  ])("a result that is no data names its effect, which runs once: %s", async (reason, result) => {
    let runs = 0;
    const ending = run(
      async (context) => void (await context.effect(["load", 7], () => (runs++, result))),
    );
    await expect(ending).rejects.toThrow(/The effect "load" has run.*Return only the data/);
    await expect(ending).rejects.toThrow(reason);
    expect(runs).toBe(1);
  });
});
