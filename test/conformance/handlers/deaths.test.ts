import { spawnNode } from "@plexus/testing";
import { expect, test, vi } from "vitest";
import { useMeshes } from "../../support/mesh.ts";
import { warningLog } from "../../support/stored-events.ts";
import { KINDS, PATIENTLY, failingKinds } from "./kinds.ts";

const meshes = useMeshes();
const PROGRAM = new URL("evicted-host.ts", import.meta.url);

// One count makes work a suspect at two deaths, and a dead letter at ten.
test("a host's death after new progress does not count against the work", async () => {
  for (const steps of ["1", "2"]) {
    await using host = spawnNode(PROGRAM, { args: [meshes.broker.url, meshes.name, steps] });
    for (const name of Object.keys(KINDS)) await host.waitForLine(`${name} has got on`, 60_000);
    await host.kill();
  }
  const failures = await failingKinds(async (kind) => {
    const log = warningLog();
    let isDone = false;
    await kind.host(await meshes.join({ log }), async () => (isDone = true));
    await vi.waitUntil(() => isDone, PATIENTLY);
    expect(log.warnings.filter((text) => text.includes("is suspected"))).toEqual([]);
  });
  expect(failures).toEqual({});
}, 180_000);
