import { END, START, StateGraph } from "plexus/workflow";
import { z } from "zod";

export const order = new StateGraph({ text: z.string() }, { name: "order" })
  .addNode("shout", ({ text }) => ({ text: text.toUpperCase() }))
  .addEdge(START, "shout")
  .addEdge("shout", END);
