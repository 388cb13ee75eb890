import { setTimeout as sleep } from "node:timers/promises";
import type { Mesh } from "@plexus/mesh";
import { Desk } from "./contracts.ts";

/** Waits for instances of the desk on any release: the first one has no `agents.waitFor`. */
export async function waitForDesks(mesh: Mesh, instances: number): Promise<void> {
  while (mesh.agents(Desk.name).length < instances) await sleep(20);
}
