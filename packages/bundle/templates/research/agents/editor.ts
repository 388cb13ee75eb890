import { connect, shutdownSignal } from "plexus";
import {
  END,
  START,
  Send,
  StateGraph,
  append,
  graphTask,
  hostGraph,
  taskNode,
} from "plexus/workflow";
import { z } from "zod";
import { Editor, Researcher } from "../contracts.ts";
import { modelsFor } from "../models.ts";

const mesh = await connect({ name: "editor" });
const llm = await modelsFor(mesh);

const ANGLES = ["history", "benefits", "risks"];
const Question = z.object({ question: z.string() });
const study = taskNode(mesh, Researcher, "study", {
  input: ({ question }: z.infer<typeof Question>) => question,
  output: (note) => ({ notes: [note] }),
});

const state = { topic: z.string(), notes: append(z.string()), report: z.string() };
const research = new StateGraph(state, {
  name: "research",
  input: Editor.capabilities.report.input,
  output: Editor.capabilities.report.output,
})
  .addNode("study", study, { input: Question })
  .addNode("write", async ({ topic, notes }) => {
    const prompt = `Write a short report on ${topic} from these notes:\n${notes.join("\n")}`;
    return { report: (await llm.generate("editor", prompt)).text };
  })
  // One task for each angle, side by side.
  .addConditionalEdges(
    START,
    ({ topic }) =>
      ANGLES.map((angle) => new Send("study", { question: `The ${angle} of ${topic}?` })),
    ["study"],
  )
  .addEdge("study", "write")
  .addEdge("write", END)
  .compile();

const hosted = await hostGraph(mesh, research);
const editor = await mesh.host(Editor, { report: graphTask(mesh, research) });

await shutdownSignal();
await editor.drain();
await hosted.drain();
await llm[Symbol.asyncDispose](); // records what was spent
await mesh.close();
process.exit(); // ends the stub, if there is one
