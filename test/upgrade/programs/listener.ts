import { setTimeout as sleep } from "node:timers/promises";
import { MeshError, agent, topic } from "@plexus/core";
import { connect, shutdownSignal } from "@plexus/mesh";
import { z } from "zod";

/* A listener that prints each event that it has handled, or fails on each with `broken`. With `retry`, it only retries all dead letters.
 * With `narrow`, it listens to one account. */

const Entry = z.object({ account: z.string(), n: z.number() });
const Entries = topic("entries.{account}", { schema: Entry, durable: true });
const mesh = await connect({ http: false });
const mode = process.argv[2];
if (mode === "retry") {
  const { done } = await mesh.tasks.bulk("retry", await mesh.tasks.eligible("retry"));
  console.log(`retried ${done.length}`);
} else {
  const on = { topic: Entries, ...(mode === "narrow" && { where: { account: "a" } }) };
  await mesh.host(agent("ledger", { capabilities: { book: { on } } }), {
    book({ n }) {
      if (mode === "broken") throw new MeshError("INVALID_INPUT", "A bug.");
      return sleep(10).then(() => console.log(`handled ${n}`));
    },
  });
  console.log("ready");
  await shutdownSignal();
}
await mesh.close();
