import type { Mesh } from "@plexus/mesh";
import { expect, test } from "vitest";
import { useMeshes } from "../../../../../test/support/mesh.ts";
import { Bars } from "../contracts/topics.ts";
import { Inflow } from "./inflow.ts";
import { followLive, openLive } from "./live.ts";
import { Station } from "./station.ts";

const meshes = useMeshes();

function standbyOn(mesh: Mesh): Station {
  const options = { before: undefined, announce: () => undefined, failed: () => undefined };
  const station = new Station(mesh, { role: "technical", index: 0, of: 1 }, options);
  station.hasStandbys = true;
  return station;
}

test("a reader that has missed live copies gets them again, in order and once, with nothing stored", async () => {
  const lane = { feed: "index", shard: 0 };
  const publisher = standbyOn(await meshes.join());
  const twins = [await openLive(publisher, Bars, lane), await openLive(publisher, Bars, lane)];
  const send = (number: number): void => {
    const event = { kind: "end", ...lane, number };
    for (const twin of twins) twin?.(event);
  };
  send(0);
  send(1);
  const reader = standbyOn(await meshes.join());
  const inflow = new Inflow(reader, 1);
  const taken: number[] = [];
  await followLive(
    reader,
    Bars,
    inflow,
    (event, { subject }) => {
      inflow.take(subject, event);
      taken.push(event.number);
    },
    { shard: 0 },
  );
  send(2);
  await expect.poll(() => taken).toEqual([0, 1, 2]);
  await Promise.all(reader.replays);
});
