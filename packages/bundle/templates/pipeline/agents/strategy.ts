import { connect, shutdownSignal } from "plexus";
import { Book, Prices } from "../contracts.ts";

const mesh = await connect({ name: "strategy" });
await mesh.subscribe(
  Prices,
  async ({ symbol, at, cents }) => {
    // A price may come twice after a crash; with its id, the order is executed once.
    await mesh.get(Book, symbol).order(cents < 10_000 ? 1 : -1, { id: `price ${at}` });
  },
  { name: "strategy", from: "all" }, // replicas share the prices, and continue after a restart
);

await shutdownSignal();
await mesh.close(); // finishes what it has begun
