import { setTimeout as sleep } from "node:timers/promises";
import { agent, topic } from "@plexus/core";
import { connect, shutdownSignal } from "@plexus/mesh";
import { z } from "zod";

// Two listeners that answer each other twice. An argument gives them a budget of that many calls.

const [calls] = process.argv.slice(2);
const schema = z.object({ seat: z.number(), text: z.string() });
const Claims = topic("claims.{seat}", { schema, durable: true });
const Doubts = topic("doubts.{seat}", { schema, durable: true });
const Spoken = topic("spoken", {
  schema: z.object({ text: z.string(), at: z.number(), pid: z.number() }),
});
const options = calls ? { budget: { calls: Number(calls) } } : {};
const mesh = await connect({ http: false });

for (const [name, from, to] of [
  ["con", Claims, Doubts],
  ["pro", Doubts, Claims],
] as const) {
  const answer = { on: { topic: from, ...options }, durable: { ackWait: "3s" } } as const;
  await mesh.host(agent(name, { capabilities: { answer } }), {
    async answer({ seat, text }, context) {
      await mesh.publish(Spoken, { text, at: Date.now(), pid: process.pid }, { detached: true });
      if (text.startsWith("aside")) return;
      await sleep(50); // in place of a model
      for (const n of [0, 1]) {
        const reply = { seat: (2 * seat + n) % 16, text: text + n };
        context.emit(to, reply);
      }
    },
  });
}
console.log("ready");
await shutdownSignal();
await mesh.close();
