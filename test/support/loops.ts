import { lineageOf, currentWork } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { sessionOf } from "../../packages/mesh/src/session-of.ts";

/** Lowers the limit of the running handler's loop, so that a test needs no thousand rounds. */
export async function pauseAfter(mesh: Mesh, limit: number): Promise<void> {
  const { loop, cascade } = lineageOf(currentWork());
  const order = { loop: (cascade ?? loop)!.id, limit };
  await sessionOf(mesh).halting.change("continued", (now = []) => [...now, order]);
}
