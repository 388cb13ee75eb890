import { setTimeout as sleep } from "node:timers/promises";
import {
  Command,
  END,
  MemoryCheckpointer,
  START,
  StateGraph,
  type NodeContext,
} from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { POOLS } from "../../../../../test/chaos/replay/pools.ts";

const ORDERS = ["a", "b", "c", "d", "e"];

/** Runs a node to its end, and approves each of its questions. */
async function approveAll(node: (context: NodeContext, answers: number) => Promise<unknown>) {
  let answers = 0;
  const graph = new StateGraph({ done: z.boolean() })
    .addNode("bill", async (_, context) => {
      await node(context, answers);
      return { done: true };
    })
    .addEdge(START, "bill")
    .addEdge("bill", END)
    .compile({ checkpointer: new MemoryCheckpointer(), log: { warn() {} } });
  await graph.invoke({}, { thread: "t" });
  while ((await graph.getState("t")).interrupts.length > 0) {
    answers++;
    await graph.invoke(new Command({ resume: true }), { thread: "t" });
  }
}

test("an approved item is not charged again when its cache entry has expired", async () => {
  const charged: string[] = [];
  const run = approveAll((context, answers) =>
    Promise.all(
      ORDERS.map(async (order) => {
        context.interrupt(`Charge ${order}?`, z.boolean());
        if (order === "b" && answers === ORDERS.length) await sleep(5);
        await context.effect("charge", () => charged.push(order));
      }),
    ),
  );
  await expect(run).rejects.toThrow("Give each call a key");
  expect(charged.filter((order) => order === "b")).toEqual(["b"]);
});

test("an approved item of a bundled queue gets no record of the item that took its slot", async () => {
  const swapped: string[] = [];
  const run = approveAll((context) =>
    POOLS["bundled p-queue"](ORDERS, 1, async (order) => {
      if ("ace".includes(order)) context.interrupt(`Charge ${order}?`, z.boolean());
      if ((await context.effect("charge", () => order)) !== order) swapped.push(order);
    }),
  );
  await expect(run).rejects.toThrow("Give each call a key");
  expect(swapped).toEqual([]);
});

test("an item that needs no approval is not charged again when both await a helper without I/O", async () => {
  const charged: string[] = [];
  const run = approveAll((context) =>
    Promise.all(
      ["a", "b"].map(async (order) => {
        if (order === "a") context.interrupt(`Charge ${order}?`, z.boolean());
        await Promise.resolve();
        await context.effect("charge", () => charged.push(order));
      }),
    ),
  );
  await expect(run).rejects.toThrow("Give each call a key");
  expect(charged).toEqual(["b"]);
});

test.each([2, ORDERS.length])(
  "an item does not repeat the effect behind its fallback when its failure is gone (%i slots)",
  async (slots) => {
    const mailed: string[] = [];
    const run = approveAll(async (context, answers) => {
      await POOLS["p-limit"](ORDERS, slots, async (order) => {
        try {
          await context.effect("charge", async () => {
            if (order === "b" && answers === 0) throw new Error("declined");
            await sleep(200);
          });
        } catch {
          await context.effect("flag", () => order);
        }
        await context.effect("mail", () => mailed.push(order));
      });
      context.interrupt("Close?", z.boolean());
    });
    await expect(run).rejects.toThrow("Give each call a key");
    expect(mailed.toSorted()).toEqual(ORDERS);
  },
);
