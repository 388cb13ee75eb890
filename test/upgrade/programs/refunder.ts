// A listener that asks the question in its argument. It then fails, unless "mended" follows.
import { MeshError, agent, topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { z } from "zod";

const [question, state] = process.argv.slice(2);
const on = topic("refunds", { schema: z.string(), durable: true });
const mesh = await connect({ http: false });
const hosted = await mesh.host(
  agent("cashier", { capabilities: { refund: { on } } }),
  {
    async refund(_, context) {
      const { answer } = await mesh.questions.ask(question, { key: context.id });
      if (state !== "mended") throw new MeshError("AGENT_FAILED", "No.", { retryable: false });
      console.log("answer", answer);
    },
  },
  { drainTimeout: 1 },
);
process.once("SIGUSR2", () => void hosted.drain());
console.log("ready");
