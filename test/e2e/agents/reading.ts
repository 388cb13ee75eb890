import { setTimeout as sleep } from "node:timers/promises";
import type { Mesh } from "@plexus/mesh";
import { Entries, Recorder } from "./entries.ts";
import { scaled } from "../../support/time.ts";

/** Reads entries by the name "ledger", and has each recorded. Waits so many ms in each handler, then. */
export async function readLedger(mesh: Mesh, ms: number): Promise<void> {
  await mesh.agents.waitFor(Recorder);
  const recorder = mesh.get(Recorder);
  await mesh.subscribe(
    Entries,
    async ({ account, n }) => {
      await recorder.record({ account, n, reader: mesh.client });
      await sleep(ms);
    },
    { name: "ledger", from: "all", ackWait: scaled(1_500) },
  );
}
