import { expect, test } from "vitest";
import { z } from "zod";
import { Command, END, MemoryCheckpointer, START, StateGraph } from "../index.ts";
import { readQuestions } from "./questions.ts";

const channels = { text: z.string() };
const inner = new StateGraph(channels)
  .addNode("ask", (_, ctx) => ({
    text: ["First?", "Second?"].map((one) => ctx.interrupt<string>(one)).join(),
  }))
  .addEdge(START, "ask")
  .addEdge("ask", END)
  .compile();

test("a subgraph's questions keep their keys across snapshots, and a stale key neither answers nor cancels", async () => {
  const checkpointer = new MemoryCheckpointer();
  const graph = new StateGraph(channels)
    .addSubgraph("inner", inner, { map: (state) => state, merge: (output) => output })
    .addEdge(START, "inner")
    .addEdge("inner", END)
    .compile({ checkpointer });
  const thread = "t";
  const read = async (whole: boolean) => (await readQuestions(checkpointer, thread, whole)).all;
  await graph.invoke({ text: "x".repeat(300_000) }, { thread });
  const question = (await read(false))[0]!.key;
  const answer = () =>
    graph.invoke(new Command({ resume: "yes" }), { thread, question, answerer: { by: "ada" } });
  await answer();
  await expect(answer()).rejects.toThrow("asks another question by now");
  expect(await graph.cancel(thread, "Too late.", { question })).toBe(false);
  expect((await checkpointer.read(thread)).snapshot).toBeDefined();
  expect((await read(false)).at(-1)).toEqual((await read(true)).at(-1));
  await graph.cancel(thread);
  expect(await read(true)).toMatchObject([
    { key: question, closed: { by: "ada" } },
    { value: "Second?", closed: { state: "withdrawn" } },
  ]);
});
