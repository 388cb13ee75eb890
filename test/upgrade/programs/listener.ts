import { setTimeout as sleep } from "node:timers/promises";
import { MeshError, agent, topic } from "@plexus/core";
import { connect, shutdownSignal } from "@plexus/mesh";
import { z } from "zod";

// A listener that prints each event that it has handled, or fails on each with `broken`.

const Entry = z.object({ account: z.string(), n: z.number() });
const Entries = topic("entries.{account}", { schema: Entry, durable: true });
const mesh = await connect({ http: false });
await mesh.host(agent("ledger", { capabilities: { book: { on: Entries } } }), {
  book({ n }) {
    if (process.argv[2] === "broken") throw new MeshError("INVALID_INPUT", "A bug.");
    return sleep(10).then(() => console.log(`handled ${n}`));
  },
});
console.log("ready");
await shutdownSignal();
await mesh.close();
