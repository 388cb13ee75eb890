// Files groups of tickets until SIGTERM, and makes a dead letter of some. Writes `ready`.
import { setTimeout as sleep } from "node:timers/promises";
import { MeshError } from "@plexus/core";
import { connect, shutdownSignal } from "@plexus/mesh";
import { Archive, Filed, SLOTS, type Filing, type Ticket } from "../events/contracts.ts";

const FAILING = 0.15;

async function file(listener: Filing["listener"], tickets: Ticket[]): Promise<Filing> {
  const beganAt = Date.now();
  await sleep(300 * Math.random());
  if (Math.random() < FAILING) throw new MeshError("INVALID_INPUT", "The drawer is locked.");
  return { listener, tickets, beganAt, endedAt: Date.now() };
}

const ended = shutdownSignal();
await using mesh = await connect({ name: "archive-host" });
await mesh.host(
  Archive,
  {
    strict: async (tickets, context) => context.emit(Filed, await file("strict", tickets)),
    lenient: async (tickets, context) => context.emit(Filed, await file("lenient", tickets)),
  },
  { taskConcurrency: SLOTS },
);
console.log("ready");
await ended;
