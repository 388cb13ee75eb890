import { spawnNode } from "@plexus/testing";
import { expect, test, vi } from "vitest";
import { useMeshes } from "../../support/mesh.ts";
import { warningLog } from "../../support/stored-events.ts";
import { KINDS, PATIENTLY, failingKinds } from "./kinds.ts";

const meshes = useMeshes();
const PROGRAM = new URL("evicted-host.ts", import.meta.url);

// One count makes work a suspect at two deaths, and a dead letter at ten.
test.for([
  { name: "after new progress does not count", lastSteps: "2", isSuspected: false },
  { name: "without new progress counts", lastSteps: "1", isSuspected: true },
])("a host's death $name against the work", { timeout: 180_000 }, async (row) => {
  for (const args of [["1", "send"], [row.lastSteps]]) {
    await using host = spawnNode(PROGRAM, { args: [meshes.broker.url, meshes.name, ...args] });
    for (const name of Object.keys(KINDS)) await host.waitForLine(`${name} has got on`, 60_000);
    await host.kill();
  }
  const failures = await failingKinds(async (kind) => {
    const log = warningLog();
    let isDone = false;
    await kind.host(await meshes.join({ log }), async () => (isDone = true));
    await vi.waitUntil(() => isDone, PATIENTLY);
    expect(log.warnings.some((text) => text.includes("is suspected"))).toBe(row.isSuspected);
  });
  expect(failures).toEqual({});
});
