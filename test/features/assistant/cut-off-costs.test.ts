import { assistant, conversation } from "@plexus/assistant";
import { budgetBucket, readBudget } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { expect, it } from "vitest";
import { z } from "zod";
import { until, useAssistants } from "../../support/assistants.ts";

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
