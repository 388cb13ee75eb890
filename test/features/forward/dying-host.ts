// A host that is killed between the write of an update and its record.
// Usage: dying-host.ts <broker> <mesh> <service>
import { agent, state } from "@plexus/core";
import { forward } from "@plexus/gateway";
import { connect } from "@plexus/mesh";
import { z } from "zod";
import { scaled } from "../../support/time.ts";

export const Sums = state("sums", { schema: z.number() });
export const Adder = agent("adder", {
  capabilities: {
    add: { input: z.number(), output: z.number(), durable: { ackWait: scaled(1_000) } },
  },
});

if (import.meta.main) {
  const [servers, name, url] = process.argv.slice(2) as [string, string, string];
  const mesh = await connect({ servers, mesh: name, http: false });
  await mesh.state(Sums).watch(() => process.kill(process.pid, "SIGKILL"));
  await mesh.host(Adder, { add: forward(url, { states: [Sums] }) });
}
