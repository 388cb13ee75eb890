import { assistant, type Assistant } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import { scriptedModel } from "@plexus/testing";
import { describe, expect, it } from "vitest";
import { z } from "zod";
import { DEFINITION } from "../../../packages/assistant/src/log/definition.ts";
import { customerEvent } from "../../../packages/assistant/src/web/customer-view.ts";
import { MemoryTurns } from "../../support/memory-turns.ts";

const model = () => scriptedModel(Array.from({ length: 9 }, () => "Fine."));
const lookup = (approve = false, input: z.ZodType = z.object({ id: z.string() })) =>
  tool("lookup", { description: "Finds an order", input, approve, run: () => "found" });
const notesOf = (chat: MemoryTurns) => chat.entries().flatMap((one) => DEFINITION.in(one) ?? []);

async function digestOf(defined: Assistant): Promise<string> {
  await using chat = new MemoryTurns(defined);
  return (await chat.ask("Hi")).definition!.digest;
}

describe("the definition of a turn", () => {
  it("is named at the turn's end, to staff and not to customers", async () => {
    await using chat = new MemoryTurns(assistant("a", { model: model(), version: "v1" }));
    const end = await chat.ask("Hi");
    expect(end.definition).toEqual({ digest: expect.stringMatching(/^\w{16}$/), version: "v1" });
    expect(customerEvent({ ...end, position: "1", at: 0 }, undefined)).not.toHaveProperty(
      "definition",
    );
  });

  it("has another digest for other instructions, schemas, approval rules or settings", async () => {
    const base = { instructions: "Help.", tools: [lookup()] };
    const changes = [
      {},
      { instructions: "Help more." },
      { tools: [lookup(true)] },
      { tools: [lookup(false, z.object({ id: z.number() }))] },
      { temperature: 0.5 },
      { version: "only a label" },
    ];
    const digests = await Promise.all(
      changes.map((one) => digestOf(assistant("a", { model: model(), ...base, ...one }))),
    );
    expect(new Set(digests).size).toBe(changes.length - 1);
    expect(digests.at(-1)).toBe(digests[0]);
  });

  it("is stored once for each digest, and its tools once for all instructions", async () => {
    const texts = ["A", "A", "B", "A"];
    const instructions = () => texts.shift()!;
    await using chat = new MemoryTurns(
      assistant("a", { model: model(), instructions, tools: [lookup()] }),
    );
    for (let turn = 0; turn < 4; turn++) await chat.ask("Hi");
    expect(notesOf(chat).map(({ body, tools }) => [body?.instructions, tools?.length])).toEqual([
      ["A", 1],
      [undefined, undefined],
      ["B", undefined],
      [undefined, undefined],
    ]);
  });

  it("is stored again after the conversation was deleted", async () => {
    await using chat = new MemoryTurns(assistant("a", { model: model(), instructions: "Help." }));
    await chat.ask("Hi");
    await chat.sendCommand("delete", null);
    await chat.ask("Hi");
    expect(notesOf(chat).at(-1)!.body).toMatchObject({ instructions: "Help." });
  });

  it("adds no write to a turn", async () => {
    await using chat = new MemoryTurns(assistant("a", { model: model(), version: () => "v2" }));
    const writes = new Set<number>();
    chat.log.onWrite = ({ write }) => void writes.add(write);
    await chat.ask("Hi");
    // The message with the start, the reply, and the end.
    expect(writes.size).toBe(3);
  });

  it("names the version of a turn that fails before its model is asked", async () => {
    await using chat = new MemoryTurns(
      assistant("a", {
        model: model(),
        instructions: () => Promise.reject(new Error("no database")),
        version: ({ id }) => `v-${id.length > 0}`,
      }),
    );
    expect(await chat.ask("Hi")).toMatchObject({
      status: "failed",
      definition: { version: "v-true" },
    });
  });

  it("holds no credentials of providers' options", async () => {
    const providerOptions = { gateway: { byok: { apiKey: "sk-1" }, budgetTokens: 5 } };
    await using chat = new MemoryTurns(assistant("a", { model: model(), providerOptions }));
    await chat.ask("Hi");
    expect(notesOf(chat)[0]!.body!.settings).toEqual({
      providerOptions: { gateway: { budgetTokens: 5 } },
    });
  });

  it("refuses a version that is no short text", async () => {
    expect(() => assistant("a", { version: 2 as never })).toThrow(/version is a text/);
    await using chat = new MemoryTurns(assistant("a", { model: model(), version: () => "" }));
    expect((await chat.ask("Hi")).error?.message).toMatch(/function in version has returned/);
  });
});
