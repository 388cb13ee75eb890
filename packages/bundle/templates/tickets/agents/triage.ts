import { connect, shutdownSignal } from "plexus";
import { openModels } from "plexus/llm";
import { z } from "zod";
import { Category, Customer, Replies, Triage } from "../contracts.ts";
import { standIn } from "../stand-in.ts";

const system = "Sort this support ticket, and tell the customer in one sentence that we have it.";
const schema = z.object({ category: Category, reply: z.string() });

const mesh = await connect({ name: "triage" });
// With `fleet`, all processes share one circuit breaker. While it is open, tickets wait at the broker.
const llm = await openModels({ fleet: mesh, model: standIn(mesh) });

const hosted = await mesh.host(
  Triage,
  {
    // If this process dies, another one runs the handler again. It gets the recorded answer,
    // and the command and the reply take effect once for their id.
    async sort({ customer, text }, context) {
      const { object: answer } = await context.effect(["ask"], () =>
        llm.object("triage", { system, prompt: text, schema }),
      );
      const { id } = context; // the same in every execution
      const { number } = await mesh.get(Customer, customer).file(answer.category, { id });
      await mesh.submit(Replies, "send", { customer, number, text: answer.reply }, { key: id });
    },
  },
  { taskConcurrency: 4 }, // few slots, so that you can see what more processes do
);

await shutdownSignal();
await hosted.drain(); // finishes the tickets that it has begun
await llm[Symbol.asyncDispose]();
await mesh.close();
