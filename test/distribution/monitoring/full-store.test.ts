import { topic } from "@plexus/core";
import { connect, monitorMesh } from "@plexus/mesh";
import { startBroker, startCluster } from "@plexus/testing";
import { afterEach, expect, test, vi } from "vitest";
import { z } from "zod";
import { inTurn, metric, silent, upTo } from "../../support/mesh.ts";

const Scans = topic("scans", { schema: z.string(), durable: true });
const SCAN = "x".repeat(100_000);
const BROKER = { store: "broker" };

afterEach(() => void vi.unstubAllEnvs());

test("a full broker shows in the writer's metrics, and in a monitor that is told the limit in any way", async () => {
  await using broker = await startBroker({ config: { jetstream: { max_file_store: 2_048_000 } } });
  const join = () => connect({ servers: broker.url, log: silent });
  await using writer = await join();
  await writer.publish(Scans, SCAN);
  expect(await writer.metrics.metrics()).toContain("plexus_writes_refused_total 0\n");
  await expect(inTurn(upTo(30), () => writer.publish(Scans, SCAN))).rejects.toMatchObject({
    code: "LIMIT_EXCEEDED",
  });
  expect(await writer.metrics.metrics()).toMatch(/^plexus_writes_refused_total [1-9]/m);

  for (const limit of ["2048000", "2048K", "2000Ki", "2000KB", broker.monitorUrl]) {
    vi.stubEnv("PLEXUS_MAX_FILE_STORE", limit);
    await using monitor = await join();
    monitorMesh(monitor);
    const used = () => metric(monitor, "plexus_store_used_ratio", BROKER);
    await expect.poll(used, { timeout: 20_000 }).toBeGreaterThan(0.95);
    expect(await used()).toBeCloseTo(
      (await metric(monitor, "plexus_store_bytes", BROKER)) / 2_048_000,
    );
  }
  vi.stubEnv("PLEXUS_MAX_FILE_STORE", "plenty");
  expect(() => monitorMesh(writer)).toThrow("a size such as 20Gi");
  vi.stubEnv("PLEXUS_MAX_FILE_STORE", "-1");
  await using unlimited = await join();
  expect(() => monitorMesh(unlimited)).not.toThrow();
});

test("in a cluster, the use of a broker counts one copy of each stream, also of other meshes", async () => {
  await using cluster = await startCluster();
  await using writer = await connect({ servers: cluster.urls, mesh: "other", log: silent });
  await inTurn(upTo(5), () => writer.publish(Scans, SCAN));
  vi.stubEnv("PLEXUS_MAX_FILE_STORE", "1M");
  await using monitor = await connect({ servers: cluster.urls, log: silent });
  monitorMesh(monitor);
  await expect
    .poll(() => metric(monitor, "plexus_store_used_ratio", BROKER), { timeout: 30_000 })
    .toBeCloseTo(0.5, 1);
}, 120_000);
