import { assistant, conversation, serve } from "@plexus/assistant";
import { sleep } from "@plexus/core";
import { budgetBucket, memory, openModels, readBudget, tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { expect, it } from "vitest";
import { z } from "zod";
import { until, useAssistants } from "../../support/assistants.ts";
import { startEmbeddings } from "../../support/embeddings.ts";

const rig = useAssistants(10);
const budget = { usd: 5, per: "conversation" } as const;

/** Expects a turn's figures to be what the conversation's budget has been charged. */
async function expectCharged(mesh: Mesh, turn: object | undefined): Promise<void> {
  const { inputTokens, outputTokens, costUsd } = turn as Record<string, number>;
  expect(costUsd).toBeGreaterThan(0);
  await expect
    .poll(async () => (await readBudget(budgetBucket(mesh), "chat:front:c"))?.spent)
    .toEqual({ tokens: inputTokens! + outputTokens!, nanoUsd: Math.round(costUsd! * 1e9) });
}

it.each([false, true])("a stopped turn has its cost (hand-off: %s)", async (handsOff) => {
  const handoffs = [{ assistant: "poet" }];
  await rig.host(assistant("poet", {}));
  const { mesh } = await rig.host(assistant("front", { budget, handoffs }));
  const toolCalls = [{ name: "transfer_to_poet", input: {} }];
  if (handsOff) rig.provider.next({ kind: "reply", toolCalls });
  rig.provider.always({ kind: "reply", text: "verse ".repeat(2_000) });
  const chat = conversation(mesh, "front", "c");
  const turn = chat.send("An epic, please.");
  await turn.accepted;
  await until(chat.follow(), ({ type }) => type === "text");
  await chat.stop();
  expect((await turn.result).status).toBe("stopped");
  await expectCharged(mesh, await turn.result);
});

it("a turn whose answers do not fit its schema has their cost", async () => {
  const { mesh } = await rig.host(assistant("front", { budget, output: z.object({ n: z.int() }) }));
  rig.provider.always({ kind: "reply", text: "Seven." });
  const chat = conversation(mesh, "front", "c");
  await expect(chat.send("Count.").result).rejects.toMatchObject({ code: "INVALID_OUTPUT" });
  const events = await until(chat.follow(), ({ type }) => type === "turn-end");
  await expectCharged(mesh, events.at(-1));
});

/** A tool that runs until its turn is stopped. */
function endless() {
  const { promise: hasBegun, resolve } = Promise.withResolvers<void>();
  const wait = tool("wait", {
    description: "Waits.",
    input: z.object({}),
    run: (_, { signal }) => (resolve(), sleep(600_000, signal)),
  });
  return { wait, hasBegun };
}

const spare = (name: string) => tool(name, { description: name, input: z.object({}), run() {} });
const calling = (name: string, input = {}) =>
  ({ kind: "reply", toolCalls: [{ name, input }] }) as const;

it.each(["completed", "stopped"])("a %s turn has the cost of its embeddings", async (status) => {
  const [mesh, embeddings] = [await rig.meshes.join(), await startEmbeddings()];
  const price = { input: 1, output: 1 };
  await using llm = await openModels({
    fleet: mesh,
    groups: {
      default: { deployments: [{ model: "stub", baseUrl: rig.provider.url, price }] },
      embedding: { deployments: [{ model: "vectors", baseUrl: embeddings.url, price }] },
    },
  });
  const { wait, hasBegun } = endless();
  const tools = [wait, ...["feed", "walk", "wash", "brush"].map(spare)];
  const front = assistant("front", { budget, memory: memory("guests"), tools, maxTools: 4 });
  await using _ = await serve(mesh, front, { llm });
  rig.provider.next(calling("remember", { text: "Has a puppy" }));
  rig.provider.next(calling("recall", { query: "dog" }));
  if (status === "stopped") rig.provider.next(calling("wait"));
  const chat = conversation(mesh, "front", "c");
  const turn = chat.send("Please wait.");
  if (status === "stopped") await hasBegun.then(() => chat.stop());
  expect((await turn.result).status).toBe(status);
  expect(embeddings.texts).toEqual(expect.arrayContaining(["Please wait.", "Has a puppy", "dog"]));
  await expectCharged(mesh, await turn.result);
});

it("a stopped turn has the cost of the replies of the assistant that it waits for", async () => {
  const { wait, hasBegun } = endless();
  const clerk = assistant("clerk", { tools: [wait] });
  await rig.host(clerk);
  const show = { colleagues: true };
  const { mesh } = await rig.host(assistant("front", { budget, tools: [clerk], show }));
  rig.provider.next(calling("ask_clerk", { message: "Wait." }));
  rig.provider.next(calling("wait"));
  const chat = conversation(mesh, "front", "c");
  const turn = chat.send("Ask the clerk.");
  // The progress shows that the asking turn has seen the clerk's reply.
  await until(turn, (event) => event.type === "progress" && /"wait"/.test(JSON.stringify(event)));
  await hasBegun;
  await chat.stop();
  expect((await turn.result).status).toBe("stopped");
  await expectCharged(mesh, await turn.result);
});
