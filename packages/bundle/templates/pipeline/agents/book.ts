import { connect, shutdownSignal } from "plexus";
import { Book } from "../contracts.ts";

const mesh = await connect({ name: "book" });
await mesh.host(Book, {
  order(shares, context) {
    const withinLimit = Math.abs(context.state.shares + shares) <= 5;
    if (withinLimit) context.emit("traded", { shares });
    return context.state;
  },
});

await shutdownSignal();
await mesh.close(); // finishes what it has begun
