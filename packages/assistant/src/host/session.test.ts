import { tool } from "@plexus/llm";
import { scriptedModel } from "@plexus/testing";
import { describe, expect, it, vi } from "vitest";
import { z } from "zod";
import { MemoryTurns } from "../../../../test/support/memory-turns.ts";
import { outlineOf } from "../../../../test/support/turn-scenarios.ts";
import { WatchedShop } from "../../../../test/support/watched-shop.ts";
import { sdkTool } from "../ai-sdk/tool.ts";
import { assistant } from "../assistant.ts";

/** Kills the owner in each execution for which `kills` is true. It gets the execution and how often that has begun. */
function killIn(shop: WatchedShop, kills: (what: string, times: number) => boolean): void {
  shop.onExecution = () => {
    const { what } = shop.executions.at(-1)!;
    if (kills(what, timesOf(shop, what))) shop.chat.crash();
  };
}

function timesOf({ executions }: WatchedShop, what: string): number {
  return executions.filter((one) => one.what === what).length;
}

describe("a turn whose hosts die", () => {
  it("fails once ten have died over one step, and the next message is answered", async () => {
    await using shop = new WatchedShop();
    killIn(shop, (what) => what === "lookup a");

    const end = await shop.chat.ask("lookup a");

    expect(end).toMatchObject({
      status: "failed",
      error: { code: "AGENT_LOST", retryable: false },
    });
    expect(timesOf(shop, "lookup a")).toBe(10);
    expect(await shop.chat.ask("Hi")).toMatchObject({ status: "completed", text: "Hello." });
    expect(shop.executions.at(-1)!.what).toContain("It may have taken effect");
  });

  it("completes if nine die over each step, because progress resets the count", async () => {
    await using shop = new WatchedShop();
    killIn(shop, (_, times) => times <= 9);

    expect(await shop.chat.ask("lookup a")).toMatchObject({ status: "completed", text: "Done." });
    expect(shop.chat.entries("takeover")).toHaveLength(27);
  });

  it("gives an approved call that has killed ten a failed result, and tells the user", async () => {
    await using shop = new WatchedShop();
    await shop.chat.ask("refund 500");
    killIn(shop, (what) => what === "refund 500");

    await shop.answer(true);

    expect(await shop.chat.lastEnd()).toMatchObject({
      status: "failed",
      text: 'The call refund({"of":"500"}) was approved, and has no result.',
    });
    expect(shop.chat.entries("tool-result")).toMatchObject([
      {
        failed: true,
        question: shop.chat.entries("question")[0]!.id,
        output: expect.stringContaining("It may have taken effect"),
      },
    ]);
  });
});

it.each([
  ["a crash in the approval rule", "rule", "has not run"],
  ["a drain before the call", "model", "has not run"],
  ["a crash in the tool", "tool", "may have taken effect"],
])("a stop after %s says whether the call has begun", async (_, place, words) => {
  const reached = Promise.withResolvers<void>();
  const at = (here: string) => {
    if (here !== place) return false;
    reached.resolve(here === "model" ? chat.leave() : chat.crash());
    return false;
  };
  const pay = tool("pay", {
    description: "Pays",
    input: z.object({}),
    approve: place !== "model" && (() => at("rule")),
    run: () => at("tool"),
  });
  const model = scriptedModel([
    () => (at("model"), { toolCalls: [{ name: "pay", input: {} }] }),
    ({ messages }) => JSON.stringify(messages),
  ]);
  await using chat: MemoryTurns = new MemoryTurns(assistant("shop", { model, tools: [pay] }));
  await chat.sendCommand("send", { text: "Pay" });
  await reached.promise;
  await chat.sendCommand("stop", {});
  await chat.rest();
  expect((await chat.ask("And?")).text).toContain(words);
});

it.each([
  ["an input hook", "hook", "has not run"],
  ["a slow input check", "check", "has not run"],
  ["a tool with an input hook", "tool", "may have taken effect"],
])("a stop after a crash in %s says whether the call has begun", async (_, place, words) => {
  const reached = Promise.withResolvers<void>();
  const at = (here: string) => void (here === place && reached.resolve(chat.crash()));
  const isPaused = () => chat.entries("note").some(({ effect }) => effect?.startsWith("pause."));
  const check = async () => {
    if (place === "check") await vi.waitUntil(isPaused, { timeout: 20_000 });
    at("check");
    return true;
  };
  const pay = await sdkTool(
    "pay",
    {
      inputSchema: z.object({}).refine(check),
      ...(place !== "check" && { onInputAvailable: () => at("hook") }),
      execute: () => at("tool"),
    } as never,
    {},
  );
  const model = scriptedModel([
    { toolCalls: [{ name: "pay", input: {} }] },
    ({ messages }) => JSON.stringify(messages),
  ]);
  await using chat: MemoryTurns = new MemoryTurns(assistant("shop", { model, tools: [pay] }));
  await chat.sendCommand("send", { text: "Pay" });
  await reached.promise;
  await chat.sendCommand("stop", {});
  await chat.rest();
  expect((await chat.ask("And?")).text).toContain(words);
});

it("hosts that die while they prepare an inherited call do not count as having begun it", async () => {
  let isInherited = false;
  const pay = tool("pay", { description: "Pays", input: z.object({}), run: () => "Paid" });
  const model = scriptedModel([
    () => {
      isInherited = true;
      void chat.leave();
      return { toolCalls: [{ name: "pay", input: {} }] };
    },
  ]);
  const instructions = (): string => {
    if (isInherited) chat.crash();
    return "Sell.";
  };
  await using chat: MemoryTurns = new MemoryTurns(
    assistant("shop", { model, instructions, tools: [pay] }),
  );
  expect(await chat.ask("Pay")).toMatchObject({ status: "failed" });
  expect(chat.entries("tool-result")[0]?.output).toContain("has not run");
});

describe("a drain", () => {
  it("does not count as a lost host, however often it interrupts one step", async () => {
    await using shop = new WatchedShop();
    const { chat } = shop;
    shop.onExecution = () => {
      const isWaiting = shop.executions.at(-1)!.what === "wait a";
      if (isWaiting && timesOf(shop, "wait a") <= 11) return chat.leave(undefined, 0);
      return isWaiting && shop.duringTool(async () => undefined);
    };

    expect(await chat.ask("wait a")).toMatchObject({ status: "completed" });
    expect(chat.log.repeats).toHaveLength(11);
    expect(chat.log.repeats[0]).toMatchObject({ cause: "drain_timeout", name: "model.1.0" });
  });

  it("leaves an approved call to the next owner, which runs it in spite of a replacing message", async () => {
    await using shop = new WatchedShop();
    const { chat } = shop;
    await chat.ask("refund 500");
    const question = chat.entries("question")[0]!.id;
    chat.log.onWrite = ({ when }) => {
      chat.log.onWrite = () => undefined;
      if (when === "before") void chat.leave();
    };

    await Promise.all([
      chat.sendCommand("answer", { question, approved: true }),
      chat.sendCommand("send", { text: "Hi", whileBusy: "replace" }),
    ]);
    await chat.rest();

    expect(outlineOf(chat.entries())).toMatch(
      / \| answer \| > Hi \| refund-500 ran \| replaced \| Hello\. \| completed$/,
    );
    expect(chat.entries("takeover")).toEqual([{ type: "takeover", lost: false }]);
  });

  it("lets the next owner answer with its own definition", async () => {
    await using shop = new WatchedShop();
    const { chat } = shop;
    let left: Promise<void> | undefined;
    await chat.sendCommand("send", { text: "wait a" });
    await shop.duringTool(async () => {
      left = chat.leave(assistant("shop", { model: scriptedModel([({ last }) => last]) }));
    });
    await left;

    expect((await chat.lastEnd()).text).toContain("wait of a is done");
  });
});

describe("a stop", () => {
  it("keeps the text that the model has written", async () => {
    const story = "word ".repeat(2_000);
    await using chat = new MemoryTurns(assistant("shop", { model: scriptedModel([story]) }));
    await chat.sendCommand("send", { text: "Tell me a story." });
    const isSilent = () =>
      chat.log.standing === "busy" && !chat.frames.some((one) => "text" in one);
    while (isSilent()) await new Promise(setImmediate);
    expect(story.startsWith((await chat.sendCommand("draft", null))!.text)).toBe(true);

    await chat.sendCommand("stop", {});

    const { status, text } = await chat.lastEnd();
    expect(status).toBe("stopped");
    expect(text).toMatch(/^word/);
    expect(text.length).toBeLessThan(story.length);
    expect(chat.entries("reply")).toMatchObject([{ text, finishReason: "stopped" }]);
  });

  it("that is stored before a crash keeps the next owner from repeating the tool", async () => {
    await using shop = new WatchedShop();
    await shop.chat.sendCommand("send", { text: "wait a" });
    await shop.duringTool(async () => {
      await shop.chat.sendCommand("stop", {});
      shop.chat.crash();
    });

    expect(await shop.chat.lastEnd()).toMatchObject({ status: "stopped" });
    expect(timesOf(shop, "wait a")).toBe(1);
  });
});

it("a replacing message shares its turn with the message that waits before it, and a waiting one does not", async () => {
  await using shop = new WatchedShop();
  const { chat } = shop;
  await chat.sendCommand("send", { text: "wait a" }, "first");
  await shop.duringTool(async () => {
    await chat.sendCommand("send", { text: "Hi" }, "waits");
    await chat.sendCommand("send", { text: "Hi", whileBusy: "replace" }, "replaces");
    await chat.sendCommand("send", { text: "Hi" }, "last");
  });
  await chat.rest();

  expect(chat.entries("turn-end").map(({ inputs, status }) => [status, inputs.join()])).toEqual([
    ["replaced", "first"],
    ["completed", "waits,replaces"],
    ["completed", "last"],
  ]);
});

it("a deletion erases the earlier entries from the store", async () => {
  await using shop = new WatchedShop();
  const { chat } = shop;
  await chat.ask("Hi");
  await chat.sendCommand("delete", null);

  const { records } = await chat.log.read(chat.log.thread, { whole: true });
  expect(records.map(({ position }) => position)).toEqual([chat.log.recorded.at(-1)!.position]);
});
