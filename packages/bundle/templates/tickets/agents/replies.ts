import { connect, shutdownSignal } from "plexus";
import { Replies } from "../contracts.ts";

const mesh = await connect({ name: "replies" });
await mesh.host(Replies, {
  async send({ customer, number, text }, context) {
    // Call your mail service here. Pass it the idempotency key, so that a crash sends no second mail.
    // If it refuses, throw new Error("…", { cause: response }), and the mail waits out an outage.
    await context.effect(["mail"], (_key) => console.log(`to ${customer}, #${number}: ${text}`));
  },
});

await shutdownSignal();
await mesh.close(); // finishes what it has begun
