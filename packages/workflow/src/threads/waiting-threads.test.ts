import { expect, test, vi } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../../../../test/support/mesh.ts";
import { StateGraph } from "../graph/graph.ts";
import { Command, END, START } from "../model/command.ts";
import { hostGraph } from "../remote/graph-host.ts";
import { remoteGraph } from "../remote/remote-graph.ts";

const meshes = useMeshes();
const BYTES = 20_000;
const thread = "one";

async function sentBytes(): Promise<number> {
  const answer = await fetch(`${meshes.broker.monitorUrl}/varz`);
  return ((await answer.json()) as { out_bytes: number }).out_bytes;
}

/** One node that drafts and asks so many times, and returns the answers. */
function asking(questions: number) {
  const drafts: number[] = [];
  const graph = new StateGraph({ answers: z.array(z.number()).default([]) }, { name: "job" })
    .addNode("work", async (_, context) => {
      const answers = [];
      for (const at of upTo(questions)) {
        await context.effect(["draft", at], () => (drafts.push(at), "x".repeat(BYTES)));
        answers.push(context.interrupt(`Send ${at}?`, z.number(), { key: ["send", at] }));
      }
      return { answers };
    })
    .addEdge(START, "work")
    .addEdge("work", END)
    .compile();
  return { graph, drafts };
}

test("the owner of a run that asks again and again does not read it for each answer", async () => {
  const { graph, drafts } = asking(16);
  const mesh = await meshes.join();
  await hostGraph(mesh, graph);
  const job = remoteGraph(mesh, graph);
  let result = await job.invoke({}, { thread });
  const before = await sentBytes();
  for (const resume of upTo(16)) result = await job.invoke(new Command({ resume }), { thread });
  // Reading the thread for each answer would take eight times the size of all drafts.
  expect((await sentBytes()) - before).toBeLessThan(4 * 16 * BYTES);
  expect([result.output.answers, drafts]).toEqual([upTo(16), upTo(16)]);
});

test("an owner reads a run again if another has taken an answer meanwhile", async () => {
  const { graph, drafts } = asking(5);
  const mesh = await meshes.join();
  const configured = vi.spyOn(graph, "with");
  await hostGraph(mesh, graph);
  // A second graph on the host's store writes the thread without the first one's knowledge.
  const other = graph.with(configured.mock.calls[0]![0]);
  const job = remoteGraph(mesh, graph);
  let result = await job.invoke({}, { thread });
  for (const [resume, owner] of [job, job, other, job, other].entries())
    result = await owner.invoke(new Command({ resume }), { thread });
  expect([result.output.answers, drafts]).toEqual([upTo(5), upTo(5)]);
});
