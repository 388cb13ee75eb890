import { END, START, StateGraph } from "@plexus/workflow";
import { z } from "zod";

/** A graph that asks one question. With `timed`, the question has the input's timeout. */
export const refund = (timed: boolean) =>
  new StateGraph({ timeout: z.number(), got: z.unknown().optional() }, { name: "refund" })
    .addNode("ask", ({ timeout }, ctx) => ({
      got: timed
        ? (ctx.interrupt("Refund?", z.boolean(), { timeout }) ?? "nothing")
        : ctx.interrupt("Refund?", z.boolean()),
    }))
    .addEdge(START, "ask")
    .addEdge("ask", END)
    .compile();
