// The support assistant. agents/support.ts serves it, and agents/chat.ts puts it on a web page.
import { setTimeout as sleep } from "node:timers/promises";
import { assistant, tool } from "plexus/assistant";
import { z } from "zod";
import { Triage } from "./contracts.ts";
import { needsStandIn, standIn } from "./stand-in.ts";

const track = tool("track", {
  description: "Finds the parcel of an order",
  input: z.object({ order: z.string() }),
  show: true, // the page gets the progress and the result, which otherwise only the model reads
  async *run({ order }, { writer }) {
    for (const asking of ["the warehouse", "the carrier"]) {
      yield { status: `Asking ${asking}…` }; // the page shows this as progress
      await sleep(500);
    }
    // A data part: the page draws it, and the model does not read it.
    const stops = ["Packed", "Lyon", "On the van", "Delivered"];
    writer?.write({ type: "data-parcel", data: { order, stops, reached: 1 } });
    return { order, place: "Lyon", checkedAt: new Date().toISOString() };
  },
});

const refund = tool("refund", {
  description: "Pays money back to the customer",
  input: z.object({ euros: z.number().positive() }),
  approve: true, // staff must allow each call, and the chat goes on meanwhile
  run({ euros }, { key }) {
    // Give the key to your payment service. It stays the same if a crash repeats the call.
    // If the service refuses, throw new Error("…", { cause: response }).
    console.log(`refunding ${euros} euros, key ${key}`);
    return { refunded: euros };
  },
});

const pickDay = tool("pick_day", {
  description: "Lets the customer pick one of several days",
  input: z.object({ days: z.array(z.string()).min(1) }),
  output: z.object({ day: z.string().max(100) }),
  by: "user", // page/parts/pick-day.tsx is its form
});

const reschedule = tool("reschedule", {
  description: "Moves the delivery to another day",
  input: z.object({ day: z.string() }),
  approve: true, // the customer confirms it on the page: see userApproves
  show: true,
  run: ({ day }) => ({ deliveredOn: day }),
});

export const support = assistant("support", {
  model: needsStandIn ? standIn : undefined, // undefined: the one that PLEXUS_LLM_MODEL names
  // The page sends this with each message. A user can forge it, so the schema is strict.
  pageContext: z.object({
    timeZone: z
      .string()
      .regex(/^[\w/+:-]{1,40}$/)
      .default("UTC"),
  }),
  instructions: ({ pageContext }) =>
    `You help the customers of a shop. Before a refund, ask triage for the amount. The customer's time zone is ${pageContext.timeZone}.`,
  tools: [track, refund, pickDay, reschedule, Triage], // Triage is an agent in other processes
  userApproves: ["reschedule"],
  title: true, // the model names each conversation for the list
});
