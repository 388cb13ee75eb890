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

test("a standby leaves the storing to another that makes progress, and takes over when that stops", async () => {
  const [first, second] = [await standby(), await standby()];
  await first.store([0, 1]);
  // The second has all events before the first, which is slow but goes on.
  const storing = second.store(upTo(6));
  await first.store([2]);
  await first.store([3]);
  await storing;
  expect([first.written(), second.written()]).toEqual([
    [0, 1, 2, 3],
    [4, 5],
  ]);
  expect((await first.mesh.topics.last(Bars, { where: lane }))?.value.number).toBe(5);
}, 60_000);
