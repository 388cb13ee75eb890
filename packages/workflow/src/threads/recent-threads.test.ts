import { expect, test, vi } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../../../../test/support/mesh.ts";
import { StateGraph } from "../graph/graph.ts";
import { append } from "../model/channel.ts";
import { Command, END, START } from "../model/command.ts";
import { hostGraph } from "../remote/graph-host.ts";
import { HeldLists } from "../remote/held-lists.ts";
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

/** Each run adds a note, after a question if the input says so. */
function noting(options: { forgettable?: true } = {}) {
  const channels = { at: z.number(), asks: z.boolean().default(false), notes: append(z.string()) };
  return new StateGraph(channels, { name: "notes", ...options })
    .addNode("work", ({ at, asks }, context) => {
      if (asks) context.interrupt(`Note ${at}?`, z.boolean());
      return { notes: [noteOf(at)] };
    })
    .addEdge(START, "work")
    .addEdge("work", END)
    .compile();
}
const noteOf = (at: number): string => String(at).padEnd(BYTES, "x");

test.for([false, true])(
  "a run on a long thread moves only its own note through the broker (with a question: %s)",
  async (asks) => {
    const graph = noting();
    const mesh = await meshes.join();
    await hostGraph(mesh, graph);
    const run = async (at: number) => {
      const job = remoteGraph(mesh, graph);
      const first = await job.invoke({ at, asks }, { thread });
      const { output } = asks ? await job.invoke(new Command({ resume: true }), { thread }) : first;
      expect(output.notes).toEqual(upTo(at + 1).map(noteOf));
      (output.notes as string[]).reverse(); // a caller may change its output
    };
    for (const at of upTo(8)) await run(at);
    const before = await sentBytes();
    for (const at of upTo(16)) await run(8 + at); // the whole output outgrows a reply
    // The owner's reads and the replies would each take sixteen times the size of the new notes.
    expect((await sentBytes()) - before).toBeLessThan(5 * 16 * BYTES);
  },
);

test("a caller gets the whole list if it no longer begins with the items that it holds", async () => {
  const graph = noting();
  const [mesh, other] = [await meshes.join(), await meshes.join()];
  await hostGraph(other, graph);
  const notesOf = async (caller: typeof mesh, at: number) =>
    (await remoteGraph(caller, graph).invoke({ at }, { thread })).output.notes;
  await notesOf(mesh, 0);
  await remoteGraph(other, graph).delete(thread);
  await notesOf(other, 1);
  expect(await notesOf(mesh, 2)).toEqual([1, 2].map(noteOf));
  await notesOf(other, 3);
  expect(await notesOf(mesh, 4)).toEqual([1, 2, 3, 4].map(noteOf));
});

test("a caller keeps no list of a forgettable graph", async () => {
  const graph = noting({ forgettable: true });
  const mesh = await meshes.join();
  await hostGraph(mesh, graph);
  using keep = vi.spyOn(HeldLists.prototype, "keep");
  await remoteGraph(mesh, graph).invoke({ at: 0 }, { thread });
  expect(keep).not.toHaveBeenCalled();
});
