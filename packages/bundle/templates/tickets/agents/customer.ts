import { connect, shutdownSignal } from "plexus";
import { Customer } from "../contracts.ts";

const mesh = await connect({ name: "customer" });
await mesh.host(Customer, {
  file(category, context) {
    context.emit("filed", { category });
    return { number: context.state.tickets };
  },
});

await shutdownSignal();
await mesh.close(); // hands its customers over
