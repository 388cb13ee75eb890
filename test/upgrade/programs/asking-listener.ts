// A listener that asks a person about each event, and prints the answer.
import { agent, topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { z } from "zod";

const on = topic("refunds.{order}", { schema: z.object({ order: z.string() }), durable: true });
const mesh = await connect({ http: false });
await mesh.host(agent("cashier", { capabilities: { refund: { on } } }), {
  async refund({ order }) {
    const { answer } = await mesh.questions.ask(`Refund ${order}?`);
    console.log(order, answer);
  },
});
console.log("ready");
