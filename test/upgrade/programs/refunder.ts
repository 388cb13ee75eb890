// A listener that asks the question in its argument, and prints the answer.
import { agent, topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { z } from "zod";

const on = topic("refunds", { schema: z.string(), durable: true });
const mesh = await connect({ http: false });
await mesh.host(agent("cashier", { capabilities: { refund: { on } } }), {
  async refund(_, context) {
    const { answer } = await mesh.questions.ask(process.argv[2], { key: context.id });
    console.log("answer", answer);
  },
});
console.log("ready");
