import { assistant, conversation } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import {
  END,
  START,
  Send,
  StateGraph,
  graphContract,
  hostGraph,
  remoteGraph,
} from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { lastOf, useAssistants } from "../../support/assistants.ts";
import { upTo } from "../../support/mesh.ts";

const rig = useAssistants();
const { meshes } = rig;
const thread = "ada";
const LONG = 40_000;

/** Asks about each of its items at the same time. */
const review = (forgettable = false) =>
  new StateGraph({ items: z.array(z.string()) }, { name: "review", forgettable })
    .addNode("ask", ({ item }, context) => void context.interrupt(item, z.boolean()), {
      input: z.object({ item: z.string() }),
    })
    .addConditionalEdges(START, ({ items }) => items.map((item) => new Send("ask", { item })), [
      "ask",
    ])
    .addEdge("ask", END)
    .compile();

/** Starts a run with ten questions in a long thread. Staff have a connection of their own. */
async function begin(graph = review()) {
  const [host, staff] = await Promise.all([meshes.join(), meshes.join({ name: "staff" })]);
  await hostGraph(host, graph);
  const start = (word: string) => {
    const items = upTo(10).map((n) => `${word} ${n}`.padEnd(LONG / 10, "."));
    return remoteGraph(host, graph).invoke({ items }, { thread });
  };
  await start("first");
  return { host, staff, start, ids: await openIds(staff) };
}

async function openIds({ questions }: Mesh): Promise<string[]> {
  return (await questions.list()).questions.map(({ id }) => id);
}

async function sentToStaff(): Promise<number> {
  const answer = await fetch(`${meshes.broker.monitorUrl}/connz`);
  const { connections } = (await answer.json()) as {
    connections: { name?: string; out_bytes: number }[];
  };
  return connections.findLast(({ name }) => name?.includes("staff"))!.out_bytes;
}

/** The bytes that the broker sends to staff during `work`. */
async function bytesOf(work: () => Promise<unknown>): Promise<number> {
  const before = await sentToStaff();
  await work();
  return (await sentToStaff()) - before;
}

test("the inbox reads only the new records of a run, and knows what others have answered", async () => {
  const { host, staff, ids } = await begin();
  await staff.questions.answer(ids[0]!, true);
  await host.questions.answer(ids[1]!, false, { by: "bob" });
  const bytes = await bytesOf(async () => {
    expect(await staff.questions.get(ids[1]!)).toMatchObject({ answer: false, by: "bob" });
  });
  expect(bytes).toBeLessThan(LONG);

  await Promise.all(ids.slice(2, 8).map((id) => staff.questions.answer(id, true)));
  const fresh = await meshes.join();
  expect(await openIds(staff)).toEqual(ids.slice(8));
  expect(await staff.questions.list({ state: "all" })).toEqual(
    await fresh.questions.list({ state: "all" }),
  );
});

test("an answer does not bring back the run's state and its other questions", async () => {
  const { staff, ids } = await begin();
  await staff.questions.answer(ids[0]!, true);
  await staff.questions.answer(ids[1]!, true);
  expect(await bytesOf(() => staff.questions.answer(ids[2]!, true))).toBeLessThan(LONG);
});

test("a new thread with the name of a deleted one has only its own questions", async () => {
  const { host, staff, start, ids } = await begin();
  await remoteGraph(host, review()).cancel(thread);
  expect(await staff.questions.get(ids[0]!)).toMatchObject({ state: "withdrawn" });
  await expect.poll(() => host.prune({ threads: "0s" }).then(() => isStored(host))).toBe(false);
  await start("second");
  await expect(staff.questions.get(ids[0]!)).rejects.toMatchObject({ code: "NO_QUESTION" });
  expect(await openIds(staff)).toHaveLength(10);
});

async function isStored(mesh: Mesh): Promise<boolean> {
  return (await mesh.threads(graphContract("review")).summary(thread)) !== undefined;
}

test("a long thread's questions are gone once its person is forgotten", async () => {
  const { staff, ids } = await begin(review(true));
  await staff.questions.get(ids[0]!);
  await staff.forget(thread);
  await expect(staff.questions.get(ids[0]!)).rejects.toMatchObject({ code: "NO_QUESTION" });
});

test("the inbox reads only the new records of a conversation, until it is deleted", async () => {
  const repay = tool("repay", {
    description: "Repays",
    input: z.object({}),
    approve: true,
    run: () => "done",
  });
  rig.provider.always((request) => {
    const toolCalls = lastOf(request) === "repay" ? [{ name: "repay", input: {} }] : [];
    return { kind: "reply", text: "Yes.", toolCalls };
  });
  const { mesh } = await rig.host(assistant("shop", { tools: [repay] }));
  const staff = await meshes.join({ name: "staff" });
  const chat = conversation(mesh, "shop", "c");
  for (const _ of upTo(4)) await chat.send("x".repeat(LONG / 2)).result;
  const { questions } = await chat.send("repay").result;
  const [id] = await openIds(staff);
  await chat.answer(questions[0]!.id, false, { by: "mia" }).result;
  const bytes = await bytesOf(async () => {
    expect(await staff.questions.get(id!)).toMatchObject({ answer: false, by: "mia" });
  });
  expect(bytes).toBeLessThan(LONG);

  await chat.delete();
  const read = () => staff.questions.get(id!).catch((error: unknown) => error);
  await expect.poll(read).toMatchObject({ code: "NO_QUESTION" });
});
