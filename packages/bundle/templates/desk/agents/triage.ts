import { connect, shutdownSignal } from "plexus";
import { Triage } from "../contracts.ts";

const mesh = await connect({ name: "triage" });
await mesh.host(Triage, {
  // A rule, so that it runs without a key. To ask a model: node_modules/plexus/docs/guides/models.md
  assess: ({ text }) => ({ refund: Number(/refund\D*(\d+)/i.exec(text)?.[1] ?? 0) }),
});

await shutdownSignal();
await mesh.close(); // finishes what it has begun
