// Stores a decision, a schedule and the task of a tenant, each under a name. Prints the task's id.
import { agent } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { z } from "zod";

const job = { input: z.string(), output: z.string(), durable: true } as const;
const Kiln = agent("kiln", { capabilities: { fire: job } });
await using mesh = await connect();
await mesh.decide("Fire?", { id: "daily", voters: { potter: () => "yes" } });
const at = "2199-01-01T00:00:00Z";
await mesh.schedules.set("daily", { agent: Kiln, capability: "fire", input: "pots", at });
const task = await mesh.submit(Kiln, "fire", "pots", { key: "monday", tenant: "north" });
console.log(`task ${task.id}`);
