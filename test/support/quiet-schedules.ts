import { SCHEDULES_OF, agent, escapeKey, sleep } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { vi } from "vitest";
import { z } from "zod";
import { decodeRecord } from "../../packages/mesh/src/data/leases/record.ts";
import { sessionOf } from "../../packages/mesh/src/session-of.ts";
import { upTo } from "./mesh.ts";

const run = { input: z.any(), output: z.void(), durable: true } as const;
export const Chores = upTo(4).map((n) => agent(`chore-${n}`, { capabilities: { run } }));
export const PATIENT = { timeout: 60_000, interval: 100 };

/** Hosts agents one after the other, each with a daily schedule. */
export async function hostChores(mesh: Mesh, chores = Chores) {
  const hosted = [];
  for (const chore of chores) {
    hosted.push(await mesh.host(chore, { run: () => undefined }));
    await mesh.schedules.set(chore.name, { agent: chore, capability: "run", every: "1d" });
  }
  return hosted;
}

/** The stored leases of the agents' schedules. */
export function choreLeases(mesh: Mesh) {
  const { store } = sessionOf(mesh).leases;
  return Promise.all(
    Chores.map(async ({ name }) => {
      const { revision, value } = (await store.look(escapeKey(SCHEDULES_OF + name)))!;
      return { revision, holder: decodeRecord(value)?.holder };
    }),
  );
}

/** Waits for a period of `ms` in which exactly `count` of the leases are written. */
export function untilWritten(mesh: Mesh, count: number, ms = 2_000): Promise<void> {
  return vi.waitFor(async () => {
    const before = await choreLeases(mesh);
    await sleep(ms);
    const written = (await choreLeases(mesh)).filter(
      (one, n) => one.revision !== before[n]!.revision,
    );
    if (written.length !== count) throw new Error(`${written.length} leases were written.`);
  }, PATIENT);
}
