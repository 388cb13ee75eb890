import { mkdtempDisposableSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { agent, topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { startBroker, startProxy } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent } from "../support/mesh.ts";

const Parcels = topic("parcels", { schema: z.string(), durable: true });
const Depot = agent("depot", { capabilities: { scan: { on: Parcels } } });

test("readers get the events that an empty broker has confirmed before they were back", async () => {
  using store = mkdtempDisposableSync(join(tmpdir(), "plexus-empty-"));
  await using broker = await startBroker({ storeDir: store.path });
  await using network = await startProxy({ target: broker.url });
  await using mesh = await connect({ servers: network.url, http: false, log: silent });
  const heard: string[] = [];
  const read: string[] = [];
  await mesh.host(Depot, { scan: (parcel) => heard.push(parcel) });
  await mesh.subscribe(Parcels, (parcel) => void read.push(parcel), { name: "customs" });
  await mesh.publish(Parcels, "old");
  await expect.poll(() => [heard, read]).toEqual([["old"], ["old"]]);

  await network.cut();
  await broker.stop();
  for (const name of readdirSync(store.path)) rmSync(join(store.path, name), { recursive: true });
  await broker.restart();
  await using publisher = await connect({ servers: broker.url, http: false, log: silent });
  for (const parcel of ["first", "second"]) await publisher.publish(Parcels, parcel);
  await network.heal();
  const all = ["old", "first", "second"];
  await expect.poll(() => [heard, read], { timeout: 40_000 }).toEqual([all, all]);
}, 60_000);
