// Apart from the contracts, so that a program without workflows does not load them.
import { START, END, StateGraph, append, messages } from "@plexus/workflow";
import { z } from "zod";

/** Asks a person in its second step. */
export const review = new StateGraph(
  { log: append(z.string()), talk: messages(), verdict: z.string() },
  { name: "review" },
)
  .addNode("write", (_, context) => ({
    log: [`written in ${context.thread}`],
    talk: [{ role: "assistant", content: "A draft" }],
  }))
  .addNode("ask", (_, context) => ({
    verdict: context.interrupt("Release it?", z.enum(["yes", "no"])),
  }))
  .addNode("close", ({ verdict }) => ({ log: [`closed with ${verdict}`] }))
  .addEdge(START, "write")
  .addEdge("write", "ask")
  .addEdge("ask", "close")
  .addEdge("close", END)
  .compile();
