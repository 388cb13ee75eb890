import { spawnNode } from "@plexus/testing";
import { expect, test } from "vitest";
import { useMeshes } from "../support/mesh.ts";
import { Courier, courier, deliverAll } from "./fixtures/courier.ts";

const meshes = useMeshes();
const HOUR_MS = 3_600_000;
const ENDS = "fresh delayed retried failed";

function start(role: "host" | "submit", aheadMs: number) {
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  const script = new URL("fixtures/wrong-clock.ts", import.meta.url);
  return spawnNode(script, { args: [role], env: { ...env, AHEAD_MS: String(aheadMs) } });
}

test.for([HOUR_MS, -HOUR_MS])("deadlines hold on a host whose clock is %i ms ahead", async (ms) => {
  await using host = start("host", ms);
  await host.waitForLine("hosting", 30_000);
  expect(await deliverAll(await meshes.join())).toBe(ENDS);
});

test.for([HOUR_MS, -HOUR_MS])(
  "so do those of a submitter whose clock is %i ms ahead",
  async (ms) => {
    await (await meshes.join()).host(Courier, courier);
    await using submitter = start("submit", ms);
    expect(await submitter.waitForLine("ended: ", 60_000)).toContain(`ended: ${ENDS}.`);
  },
);
