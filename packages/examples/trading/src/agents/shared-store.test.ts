import { expect, test, vi } from "vitest";
import { upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { Bars } from "../contracts/topics.ts";
import { sharedStore } from "./shared-store.ts";
import { Station } from "./station.ts";

const meshes = useMeshes();
const lane = { feed: "index", shard: 0 };

async function standby() {
  const mesh = await meshes.join();
  const options = { before: undefined, announce: () => undefined, failed: () => undefined };
  const station = new Station(mesh, { role: "index", index: 0, of: 1 }, options);
  const store = sharedStore(station, Bars, lane);
  const publish = vi.spyOn(mesh, "publish");
  return {
    mesh,
    store: (numbers: number[]) =>
      Promise.all(
        numbers.map((number) => {
          const event = { kind: "end", ...lane, number };
          return store(event, `index.0:${number}`);
        }),
      ),
    written: () => publish.mock.calls.map(([, event]) => (event as { number: number }).number),
  };
}

test("a standby leaves the storing to the writer, and takes over the events that it has not stored", async () => {
  const [first, second] = [await standby(), await standby()];
  await first.store([0, 1]);
  // The second has all events before the first, which stores one more and then stops.
  const storing = second.store(upTo(5));
  await first.store([2]);
  await storing;
  await Promise.all([second.store([5]), first.store([3, 4])]);
  expect([first.written(), second.written()]).toEqual([
    [0, 1, 2],
    [3, 4, 5],
  ]);
  expect((await first.mesh.topics.last(Bars, { where: lane }))?.value.number).toBe(5);
}, 60_000);
