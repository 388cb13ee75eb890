import { topic } from "@plexus/core";
import { startProxy } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../../test/support/mesh.ts";
import { waitingWork } from "./waiting-work.ts";

const meshes = useMeshes();
const Orders = topic("orders", { schema: z.number(), durable: true });

test("a named subscription whose process is lost with an event in hand has no host", async () => {
  await using proxy = await startProxy({ target: meshes.broker.url });
  const [mesh, lost] = [await meshes.join(), await meshes.join({ servers: proxy.url })];
  const [begun, ended] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const handle = () => (begun.resolve(), ended.promise);
  await lost.subscribe(Orders, handle, { name: "billing", ackWait: "3s" });
  await mesh.publish(Orders, 1);
  await begun.promise;
  expect(await waitingWork(mesh)).toEqual([]);

  await proxy.cut();
  await expect
    .poll(() => waitingWork(mesh), { timeout: 30_000 })
    .toMatchObject([{ name: "billing", reason: "no host", count: 1 }]);
  ended.resolve();
  await proxy.heal();
});
