import { startBroker, startCluster } from "@plexus/testing";
import { expect, test, vi } from "vitest";
import { silent } from "../../../../../test/support/mesh.ts";
import { connect } from "../../index.ts";
import { sessionOf } from "../../session-of.ts";
import { RegistryStore } from "./registry-store.ts";

const SOON = { timeout: 30_000 };
const record = Buffer.from("{}");

test("the registry's first read in a cluster is not complete before it has the leader's last record", async () => {
  await using cluster = await startCluster();
  await using mesh = await connect({ servers: cluster.url, http: false, log: silent });
  const { runtime, js } = sessionOf(mesh).tasks.services(undefined);
  const store = new RegistryStore(runtime, js);
  await store.open();
  for (const key of ["till.a", "till.b"]) await store.put(key, record, undefined);
  await store.open();
  // No client can choose the replica of a watch. Without the last record, each replica looks like one that is behind.
  const stream = "KV_plexus-registry";
  await js.purge(stream, "$KV.plexus-registry.till.b");

  const heard: string[] = [];
  const stop = await store.watch({
    change: ({ key }) => void heard.push(key),
    synced: () => void heard.push("synced"),
    ended: () => undefined,
  });
  await expect.poll(() => heard, SOON).toContain("till.a");
  await store.put("till.b", record, undefined);
  await expect.poll(() => heard, SOON).toContain("synced");
  stop();
  expect(heard.slice(-2)).toEqual(["till.b", "synced"]);
}, 120_000);

test("a watch that opens while its connection closes leaves no heartbeat timer", async () => {
  await using broker = await startBroker();
  await using mesh = await connect({ servers: broker.url, http: false, log: silent });
  const { runtime, js } = sessionOf(mesh).tasks.services(undefined);
  const store = new RegistryStore(runtime, js);
  await store.open();
  using timers = vi.spyOn(globalThis, "setInterval");

  // The registry is empty, so `synced` is called between the consumer's creation and its subscription.
  const synced = () => void runtime.link.close();
  const watching = store.watch({ change: () => undefined, synced, ended: () => undefined });

  await expect(watching).rejects.toThrow(/connection/);
  expect(timers).not.toHaveBeenCalled();
});
